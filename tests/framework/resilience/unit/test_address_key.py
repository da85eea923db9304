"""Tests of which addresses count as one client."""

import httpx
from fastapi import Depends, FastAPI

from dockyard import rate_limit

# Each row has the addresses of one client.
CLIENTS = (
    (
        "192.0.2.1",
        "::ffff:192.0.2.1",
        "::FFFF:c000:201",
        "64:ff9b::192.0.2.1",
        "192.0.2.1:80",
        "ipv4:192.0.2.1:81",
    ),
    ("::ffff:192.0.2.2", "192.0.2.2"),
    (
        "2001:db8:1:1::1",
        "2001:0DB8:1:1:ffff::2",
        "[2001:db8:1:1::3]:80",
        "ipv6:%5B2001:db8:1:1::4%5D:81",
    ),
    ("2001:db8:1:0::1",),
    ("fe80::1%eth0", "fe80::%12", "fe80::3"),
    ("testclient", "testclient"),
    ("unix:/run/a.sock",),
    ("unix:/run/b.sock",),
    ("", ""),
)


async def test_the_addresses_of_one_client_share_a_quota() -> None:
    app = FastAPI()
    app.get("/", dependencies=[Depends(rate_limit("1/24h"))])(lambda: None)

    async def get_status(address: str) -> int:
        async with httpx.AsyncClient(
            transport=httpx.ASGITransport(app, client=(address, 1))
        ) as client:
            return (await client.get("http://bank/")).status_code

    for first, *others in CLIENTS:
        assert await get_status(first) == 200, first
        for address in others:
            assert await get_status(address) == 429, address
