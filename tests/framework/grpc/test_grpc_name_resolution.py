"""Tests that a gRPC channel follows a server to a new address, as it must when a pod is replaced."""

import asyncio
import socket
import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import grpc
from grpc_health.v1 import health_pb2, health_pb2_grpc

from dockyard.grpc.client import create_channel
from dockyard.grpc.server import create_server
from dockyard.network.sockets import GrpcServerConnectionOptions
from tests.support.tokens import allow_all

# Below the 30 seconds that gRPC waits between two lookups by default.
CALL_TIMEOUT_SECONDS = 25.0
HEADER_BYTES = 12
TYPE_A = 1


class NameServer(asyncio.DatagramProtocol):
    """A DNS server that resolves every name to one IPv4 address (RFC 1035, section 4.1)."""

    address = "127.0.0.2"

    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def datagram_received(self, data: bytes, addr: tuple[Any, ...]) -> None:
        name_end = data.index(0, HEADER_BYTES) + 1
        (record_type,) = struct.unpack_from("!H", data, name_end)
        record = struct.pack("!HHHIH", 0xC000 | HEADER_BYTES, TYPE_A, 1, 0, 4) + socket.inet_aton(
            self.address
        )
        answer = record if record_type == TYPE_A else b""
        header = data[:2] + struct.pack("!5H", 0x8180, 1, bool(answer), 0, 0)
        self.transport.sendto(header + data[HEADER_BYTES : name_end + 4] + answer, addr)


@asynccontextmanager
async def serve_health(host: str, port: int) -> AsyncIterator[int]:
    server, set_serving = create_server(
        [], lambda _: None, allow_all, GrpcServerConnectionOptions()
    )
    bound_port = server.add_insecure_port(f"{host}:{port}")
    await server.start()
    await set_serving(True)
    try:
        yield bound_port
    finally:
        await server.stop(0)


async def check_health(channel: grpc.aio.Channel) -> None:
    stub: Any = health_pb2_grpc.HealthStub(channel)
    await stub.Check(
        health_pb2.HealthCheckRequest(), timeout=CALL_TIMEOUT_SECONDS, wait_for_ready=True
    )


async def test_channel_finds_a_server_that_has_moved_to_another_address() -> None:
    loop = asyncio.get_running_loop()
    transport, names = await loop.create_datagram_endpoint(NameServer, local_addr=("127.0.0.1", 0))
    async with serve_health(names.address, 0) as port:
        channel = create_channel(
            f"dns://127.0.0.1:{transport.get_extra_info('sockname')[1]}/payment.example:{port}"
        )
        await check_health(channel)
    try:
        names.address = "127.0.0.3"
        async with serve_health(names.address, port):
            await check_health(channel)
    finally:
        await channel.close()
        transport.close()
