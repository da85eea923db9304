"""Test harness that serves the payment service on real sockets, wired as in production."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

import grpc
import httpx

from payment.config import PaymentSettings
from payment.main import PROCESS
from shop.payment.v1 import payment_pb2_grpc
from tests.card_encryption_keys import PRIVATE_KEY
from tests.integration.edge.servers import serve_components

# The payment provider's response delay for the card `tok_slow`.
SLOW_CARD_DELAY_SECONDS = 0.6
# A batch response timeout that expires before the slow card's response arrives.
SHORT_RESPONSE_TIMEOUT_SECONDS = 0.25


@dataclass(frozen=True, slots=True)
class PaymentApiClients:
    http: httpx.AsyncClient
    # Quoted because the async stub class exists only for type checkers.
    stub: "payment_pb2_grpc.PaymentServiceAsyncStub"
    channel: grpc.aio.Channel


@asynccontextmanager
async def serve_payment(database_url: str, psp_url: str, **settings: Any) -> AsyncIterator[PaymentApiClients]:
    """Run the payment service's REST API, gRPC API and background tasks, and yield clients for both APIs.

    The batch response timeout defaults to 10 seconds, so that a busy machine still returns final results.
    """
    overrides = {"batch_response_timeout_seconds": 10.0, **settings}
    peers = {"psp": psp_url, **settings.get("peers", {})}
    overrides.pop("peers", None)
    payment_settings = PaymentSettings(
        database_url=database_url,
        http_port=1,
        admin_http_port=1,
        peers=peers,
        card_private_keys=PRIVATE_KEY,
        **overrides,
    )
    async with PROCESS.build(payment_settings) as components, serve_components(components) as (client, channel):
        yield PaymentApiClients(client, payment_pb2_grpc.PaymentServiceStub(channel), channel)
