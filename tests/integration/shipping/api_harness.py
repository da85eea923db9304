"""Test harness that serves the shipping service on real sockets, wired as in production."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

import grpc
import httpx

from shipping.config import ShippingSettings
from shipping.main import PROCESS
from shop.shipping.v1 import shipping_pb2_grpc
from tests.integration.edge.servers import serve_components


@dataclass(frozen=True, slots=True)
class ShippingApiClients:
    http: httpx.AsyncClient
    # Quoted because the async stub class exists only for type checkers.
    stub: "shipping_pb2_grpc.ShippingServiceAsyncStub"
    channel: grpc.aio.Channel


@asynccontextmanager
async def serve_shipping(database_url: str, **settings: Any) -> AsyncIterator[ShippingApiClients]:
    """Run the shipping service's REST API, gRPC API and background tasks, and yield clients for both APIs."""
    async with (
        PROCESS.build(
            ShippingSettings(database_url=database_url, http_port=1, admin_http_port=1, **settings)
        ) as components,
        serve_components(components) as (client, channel),
    ):
        yield ShippingApiClients(client, shipping_pb2_grpc.ShippingServiceStub(channel), channel)
