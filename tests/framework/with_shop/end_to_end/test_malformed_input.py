"""Tests that no route of the shop or the console answers malformed input with 500, with or without credentials."""

import base64
import json
from collections.abc import Iterable, Iterator
from dataclasses import replace
from urllib.parse import urlsplit

import pytest
from standardwebhooks import Webhook

from dockyard.clock import SystemClock
from dockyard_cli.local.options import PlatformOptions
from shop.service_names import API_SERVICES, SERVICE_NAMES
from tests.framework.with_shop.end_to_end.hostile_requests import (
    BODIES,
    TEXTS,
    RawRequest,
    documented_requests,
)
from tests.support.platform_client import (
    SERVED_ADDRESS,
    PlatformClient,
    fresh_key,
    full_access_headers,
    open_shop,
)
from tests.support.platform_factory import PlatformFactory


@pytest.fixture(scope="module")
def shop(start_platform: PlatformFactory) -> Iterator[PlatformClient]:
    # A rate limit would keep most requests from their routes.
    environ = {
        name: {f"DOCKYARD_{name.upper()}_RATE_LIMIT_PER_10S": "100000"} for name in SERVICE_NAMES
    }
    environ["order"] |= {
        "DOCKYARD_ORDER_RATE_LIMIT_ORDERS_PER_10S": "100000",
        "DOCKYARD_ORDER_WATCH_SECONDS": "0.2",
        "DOCKYARD_ORDER_READ_YOUR_WRITES_TIMEOUT_SECONDS": "1",
    }
    environ["cart"] |= {"DOCKYARD_CART_RATE_LIMIT_EDITS_PER_10S": "100000"}
    with (
        start_platform(PlatformOptions(environ=environ, console=True)) as platform,
        open_shop(platform) as client,
    ):
        yield client


def find_failures(url: str, requests: Iterable[RawRequest]) -> list[str]:
    """Send the requests, and describe those that get 500."""
    failed = (request for request in requests if request.send(url, fresh_key()) == 500)
    return [ascii(request)[:2000] for request in failed]


def vary(
    request: RawRequest, credentials: dict[str, str], *header_names: str
) -> Iterator[RawRequest]:
    signed_in = replace(request, headers={**request.headers, **credentials})
    yield signed_in
    for base in (request, signed_in):
        yield from base.with_hostile_values()
        yield from base.with_hostile_bodies()
    yield from signed_in.with_hostile_headers(*header_names)


@pytest.mark.sweep
@pytest.mark.parametrize("urls_attribute", ["urls", "admin_urls"])
@pytest.mark.parametrize("service", API_SERVICES)
def test_a_service_refuses_malformed_input(
    shop: PlatformClient, service: str, urls_attribute: str
) -> None:
    # One of the requests erases the user.
    url, user = getattr(shop.platform, urls_attribute)[service], f"{service}-{urls_attribute}"
    values = dict.fromkeys(
        ("order_id", "aggregate_id"), shop.place(customer=user).json()["order_id"]
    )
    values |= {"transaction_id": values["order_id"] if urls_attribute == "admin_urls" else "own-1"}
    values |= {
        "sku": "lamp",
        "zone": "DE",
        "currency": "EUR",
        "card_token": "tok_ok",
        "ship_to": SERVED_ADDRESS,
    }
    headers = full_access_headers(shop.platform, service) | shop.user(
        user, "staff", "operator", "operator:events"
    )
    credentials = {name.title(): value for name, value in headers.items()}
    operations = [
        *documented_requests(shop.client.get(f"{url}/openapi.json").json(), values),
        *(
            (RawRequest("GET", path, {"name": b"a"}), [])
            for path in ("/{name}", "/problems/{name}", "/docs/{name}")
        ),
    ]
    requests = (
        varied for request, names in operations for varied in vary(request, credentials, *names)
    )
    assert find_failures(url, requests) == []


def test_a_checkout_does_not_forward_a_malformed_authorization_header(shop: PlatformClient) -> None:
    user, edit = shop.user("alan"), {"device": "phone", "seen": {}, "sku": "lamp", "quantity": 1}
    shop.post("cart", "/v1/carts/home/edits", {"edits": [edit]}, **user).raise_for_status()
    body = json.dumps(
        {"seen": {"phone": 1}, "card_token": "tok_ok", "ship_to": SERVED_ADDRESS}
    ).encode()
    request = RawRequest(
        "POST",
        "/v1/carts/home/checkout",
        headers={"Authorization": user["authorization"] + "\xa0"},
        body=body,
    )
    assert request.send(shop.platform.urls["cart"], fresh_key()) == 401


def test_a_token_with_a_malformed_header_is_refused(shop: PlatformClient) -> None:
    header, _, rest = shop.user("ada")["authorization"].removeprefix("Bearer ").partition(".")
    fields = json.loads(base64.urlsafe_b64decode(f"{header}==")) | {"crit": ["b64"], "b64": True}
    forged = [
        *BODIES[:-1],
        *(
            request.body
            for request in RawRequest(
                "", "", body=json.dumps(fields).encode()
            ).with_hostile_values()
        ),
    ]
    tokens = (
        f"{base64.urlsafe_b64encode(header).decode().rstrip('=')}.{rest}" for header in forged
    )
    requests = (
        RawRequest("GET", "/v1/orders", headers={"Authorization": f"Bearer {token}"})
        for token in tokens
    )
    assert find_failures(shop.platform.urls["order"], requests) == []


def test_the_webhook_refuses_malformed_input(shop: PlatformClient) -> None:
    webhook = Webhook(shop.platform.environment("payment")["DOCKYARD_PAYMENT_PSP_WEBHOOK_SECRET"])

    def sign(body: bytes) -> RawRequest:
        now, key = SystemClock().now(), fresh_key()
        headers = {"webhook-id": key, "webhook-timestamp": str(int(now.timestamp()))}
        return RawRequest(
            "POST",
            "/v1/webhooks/psp",
            headers={**headers, "webhook-signature": webhook.sign(key, now, body)},
            body=body,
        )

    valid = sign(b'{"data": {"reference": "pay_1"}, "type": "charge"}')
    bodies = [
        *BODIES,
        b'{"data": {"reference": "\xff"}}',
        *(request.body for request in valid.with_hostile_values()),
    ]
    assert valid.send(shop.platform.urls["payment"], fresh_key()) == 204
    assert (
        find_failures(
            shop.platform.urls["payment"], [*map(sign, bodies), *valid.with_hostile_headers()]
        )
        == []
    )


@pytest.mark.sweep
def test_the_console_refuses_malformed_input(shop: PlatformClient) -> None:
    url, order_id = (
        shop.platform.console_url,
        shop.place(customer="grace").json()["order_id"].encode(),
    )
    token = shop.user("ada", "operator", "operator:events")["authorization"].removeprefix("Bearer ")
    selection = {"kind": b"transaction", "action": b"signal", "targets": b"order:" + order_id}
    confirmation = {
        **selection,
        "key": b"console-1",
        "justification": b"test",
        "step": b"a",
        "signal": b"{}",
    }
    order = {"sku": b"lamp", "card": b"tok_ok", "zone": b"DE", "mode": b"orchestrated"}
    pages = {
        "/": "a",
        "/timers": "command",
        "/repair": "state reason kind",
        "/sign-in": "code next",
        "/sign-in/callback": "state code",
        "/transactions": "state kind service after find",
        "/playground": "order",
    }
    forms = {
        "/sign-in": {"token": b"a"},
        "/faults": {"process": b"order", "fault": b"resume", "back": b"/"},
        "/repair/review": selection,
        "/repair/apply": confirmation,
        "/playground/orders": order,
        "/playground/load": {"rate": b"0", "back": b"/"},
        "/playground/scenarios": {"name": b"a"},
    }
    requests = [
        *(
            RawRequest("GET", path, query=dict.fromkeys(names.split(), b""))
            for path, names in pages.items()
        ),
        *(
            RawRequest("GET", path + "/{id}", {"id": order_id})
            for path in ("", "/static", "/logs", "/transactions")
        ),
        RawRequest("GET", "/traces/{id}", {"id": b"a" * 32}),
        RawRequest("GET", "/logs/order", query={"level": b"error"}),
        RawRequest("GET", "/transactions", query={"service": b"order", "after": b""}),
        *(
            RawRequest("POST", path, headers={"Sec-Fetch-Site": "same-origin"}, form=form)
            for path, form in forms.items()
        ),
    ]
    session = {"Cookie": f"dockyard_session_{urlsplit(url).port}={token}"}
    varied = [varied for request in requests for varied in vary(request, session)]

    # These fields have a structure of their own.
    apply = RawRequest(
        "POST", "/repair/apply", headers={**session, "Sec-Fetch-Site": "same-origin"}
    )
    signals = (
        request.body for request in RawRequest("POST", "", body=b'{"a": 1}').with_hostile_values()
    )
    varied += [replace(apply, form={**confirmation, "signal": signal}) for signal in signals]
    for text in (*TEXTS, b"", b"actions", b"a" * 70_000):
        varied += [
            replace(apply, path=path, form={**confirmation, "targets": b"order:" + text})
            for path in ("/repair/apply", "/repair/review")
        ]
        varied.append(
            RawRequest(
                "GET", "/playground", query={"order": b"tcc:" + text[:5000]}, headers=session
            )
        )
    assert find_failures(url, varied) == []
