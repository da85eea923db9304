"""Test harness that serves the inventory service on real sockets, wired as in production."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

import grpc
import httpx

from inventory.config import InventorySettings
from inventory.main import PROCESS
from shop.inventory.v1 import inventory_pb2_grpc
from tests.integration.edge.servers import serve_components


@dataclass(frozen=True, slots=True)
class InventoryApiClients:
    http: httpx.AsyncClient
    # Quoted because the async stub class exists only for type checkers.
    stub: "inventory_pb2_grpc.InventoryServiceAsyncStub"
    channel: grpc.aio.Channel


@asynccontextmanager
async def serve_inventory(database_url: str, **settings: Any) -> AsyncIterator[InventoryApiClients]:
    """Run the inventory service's REST API, gRPC API and background tasks, and yield clients for both APIs."""
    async with (
        PROCESS.build(
            InventorySettings(database_url=database_url, http_port=1, admin_http_port=1, **settings)
        ) as components,
        serve_components(components) as (client, channel),
    ):
        yield InventoryApiClients(client, inventory_pb2_grpc.InventoryServiceStub(channel), channel)
