"""Test harness that runs the payment service in the test's event loop, with clients for both of its APIs."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

import grpc
import httpx

from payment.main import service
from shop.payment.v1 import payment_pb2_grpc
from shop.scopes import PAYMENTS
from tests.framework.with_shop.psp.api_harness import API_KEY
from tests.support.running_service import run_service
from tests.support.shop_settings import PRIVATE_KEY
from tests.support.tokens import sign_in

# The payment provider's response delay for the card `tok_slow`.
SLOW_CARD_DELAY_SECONDS = 0.6
# A batch response timeout that expires before the slow card's response arrives.
SHORT_RESPONSE_TIMEOUT_SECONDS = 0.25


@dataclass(frozen=True, slots=True)
class PaymentApiClients:
    """Clients that are signed in as staff. `channel` is the internal port, and `public_channel` has no token."""

    http: httpx.AsyncClient
    # Quoted because the async stub class exists only for type checkers.
    stub: payment_pb2_grpc.PaymentServiceAsyncStub
    channel: grpc.aio.Channel
    public_channel: grpc.aio.Channel
    database_url: str


@asynccontextmanager
async def serve_payment(
    database_url: str, psp_url: str, **options: Any
) -> AsyncIterator[PaymentApiClients]:
    """Run the payment service, and yield clients for its REST and gRPC APIs. `options` are those of `run_service`."""
    options = {
        "card_private_keys": PRIVATE_KEY,
        "psp_api_key": API_KEY,
        **options,
    }
    async with (
        run_service(service, database_url, peers={"psp": psp_url}, **options) as running,
        running.grpc() as public,
        running.grpc("internal") as internal,
    ):
        stub = payment_pb2_grpc.PaymentServiceStub(sign_in(public, "ada", PAYMENTS))
        yield PaymentApiClients(running.http, stub, internal, public, database_url)
