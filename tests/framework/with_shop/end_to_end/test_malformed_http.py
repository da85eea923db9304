"""Tests that malformed HTTP gets a response or a closed connection from every service, and never a 500."""

import httpx
import pytest

from dockyard_cli.local.platform import LocalPlatform
from tests.framework.http.raw_http_cases import CASE_GROUPS, HOST
from tests.framework.http.raw_http_client import connect, receive, send, statuses
from tests.support.platform_client import full_access_headers
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

pytestmark = [pytest.mark.sweep, pytest.mark.xdist_group("fuzz-platform")]

# A path of each service that accepts a body. It replaces the placeholder path in the raw requests.
TARGETS = {
    "order": b"/v1/orders",
    "inventory": b"/v1/products",
    "payment": b"/v1/payments",
    "shipping": b"/v1/carriers",
    "cart": b"/v1/carts/home/edits",
    "psp": b"/v1/charges",
}


@pytest.mark.parametrize("service", TARGETS)
async def test_malformed_http_causes_no_hang_or_server_error(
    service: str, fuzz_platform: LocalPlatform
) -> None:
    cases = {name: case for table in CASE_GROUPS.values() for name, case in table.items()}
    # With an allowed host and credentials, a request gets as far as the route.
    headers = {"Host": "localhost", **full_access_headers(fuzz_platform, service)}
    header_lines = "\r\n".join(f"{name}: {value}" for name, value in headers.items()).encode()
    async with httpx.AsyncClient(
        base_url=fuzz_platform.urls[service], timeout=WAIT_TIMEOUT_SECONDS, trust_env=False
    ) as client:
        for name, (request, expected) in cases.items():
            async with connect(client) as connection:
                await send(
                    connection,
                    [request.replace(b"/v1/piers", TARGETS[service]).replace(HOST, header_lines)],
                )
                codes = statuses(await receive(connection, len(expected)))
            assert codes and 500 not in codes, name
        assert (await client.get("/healthz")).status_code == 200
