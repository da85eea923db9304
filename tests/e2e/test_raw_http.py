"""Every service answers whatever bytes come to its port, or ends the connection: never with an error of its own."""

import httpx
import pytest

from dockyard.local.platform import Platform
from tests.integration.edge.raw_requests import TABLES
from tests.integration.edge.test_raw_http import connect, receive, send, statuses
from tests.waiting import HANGS_SECONDS

# Where each service takes a body, in the place of the piers.
TARGETS = {
    "order": b"/v1/orders",
    "inventory": b"/v1/products",
    "payment": b"/v1/payments",
    "shipping": b"/v1/carriers",
    "psp": b"/v1/charges",
}


@pytest.mark.parametrize("service", TARGETS)
async def test_no_bytes_make_it_hang_or_fail(service: str, fuzzed: Platform) -> None:
    cases = {name: case for table in TABLES.values() for name, case in table.items()}
    async with httpx.AsyncClient(base_url=fuzzed.urls[service], timeout=HANGS_SECONDS, trust_env=False) as client:
        for name, (request, expected) in cases.items():
            async with connect(client) as connection:
                await send(connection, [request.replace(b"/v1/piers", TARGETS[service])])
                found = statuses(await receive(connection, len(expected)))
            assert found and 500 not in found, name
        assert (await client.get("/healthz")).status_code == 200
