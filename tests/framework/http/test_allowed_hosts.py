"""Tests of the check of the `Host` header."""

from dataclasses import replace

from fastapi import APIRouter

from dockyard.http.app import create_admin_app, create_app
from tests.support.socket_servers import HTTP_OPTIONS, serve_http

OPTIONS = replace(HTTP_OPTIONS, allowed_hosts=["shop.example", "*.example.com", "[::1]"])
ALLOWED = [
    "shop.example",
    "SHOP.example:8443",
    "eu.example.com",
    "a.b.example.com:80",
    "[::1]:8101",
]
REJECTED = [
    "",
    "127.0.0.1",
    "example.com",
    "notexample.com",
    "shop-example",
    "my.shop.example",
    "shop.example.evil.test",
    "shop.example:80@evil.test",
    "evil.test/.example.com",
]


async def test_only_allowed_hosts_are_served() -> None:
    async with serve_http(create_app("piers", "Piers.", APIRouter()), OPTIONS) as client:
        responses = {
            host: await client.get("/openapi.json", headers={"Host": host})
            for host in ALLOWED + REJECTED
        }

    assert [host for host, response in responses.items() if response.is_success] == ALLOWED
    assert {(responses[host].status_code, responses[host].json()["code"]) for host in REJECTED} == {
        (400, "host-not-allowed")
    }


async def test_probes_and_metrics_accept_any_host() -> None:
    async with serve_http(create_admin_app("piers"), OPTIONS) as client:
        assert (await client.get("/metrics")).status_code == 200
    async with serve_http(create_app("piers", "Piers.", APIRouter()), OPTIONS) as client:
        assert [(await client.get(path)).status_code for path in ("/healthz", "/readyz", "/")] == [
            200,
            200,
            400,
        ]
