"""Every service answers whatever bytes come to its port, or ends the connection: never with an error of its own."""

import httpx
import pytest

from dockyard.local.platform import Platform
from tests.integration.edge.raw_requests import TABLES
from tests.integration.edge.test_raw_http import answered
from tests.waiting import HANGS_SECONDS

# Where each service takes a body, in the place of the piers.
TARGETS = {
    "order": b"/v1/orders",
    "inventory": b"/v1/products",
    "payment": b"/v1/payments",
    "shipping": b"/v1/carriers",
    "psp": b"/v1/charges",
}
HANGS, FAILS = -1, 500


@pytest.mark.parametrize("service", TARGETS)
async def test_no_bytes_make_it_hang_or_fail(service: str, fuzzed: Platform) -> None:
    asked = {name: case for table in TABLES.values() for name, case in table.items()}
    assert len(asked) >= 150
    async with httpx.AsyncClient(base_url=fuzzed.urls[service], timeout=HANGS_SECONDS, trust_env=False) as client:
        answers = {
            name: await answered(client, sent.replace(b"/v1/piers", TARGETS[service]), len(statuses))
            for name, (sent, statuses) in asked.items()
        }
        assert (await client.get("/healthz")).status_code == 200
    assert {name: found for name, found in answers.items() if {HANGS, FAILS} & {*found}} == {}
