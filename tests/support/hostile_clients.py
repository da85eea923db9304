"""Clients that try to fill a server's memory. They write HTTP/2 frames and HTTP/1.1 requests to plain sockets."""

import resource
import selectors
import socket
import struct
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from tests.support.waiting import WAIT_TIMEOUT_SECONDS

# RFC 9113: the connection preface, the frame types and their flags, and the defaults.
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RST_STREAM, SETTINGS, PING, WINDOW_UPDATE, CONTINUATION = 0, 1, 3, 4, 6, 8, 9
END_STREAM, ACK, END_HEADERS = 1, 1, 4
MAX_CONCURRENT_STREAMS, INITIAL_WINDOW_SIZE = 3, 4
FRAME_HEADER_BYTES, MAX_FRAME_BYTES, DEFAULT_WINDOW_BYTES = 9, 16384, 65535
# An attack is complete when the server has let it send nothing for this long.
QUIET_SECONDS = 0.3


def grpc_message(payload: bytes, *, is_compressed: bool = False) -> bytes:
    """Return a gRPC message with its length prefix."""
    return struct.pack(">?I", is_compressed, len(payload)) + payload


@dataclass(frozen=True)
class GrpcAttack:
    """Many equal calls whose responses the client never accepts: its flow-control window stays at zero.

    Attributes:
        body: The bytes that each call sends, as far as the server's flow control allows.
        calls: The calls per connection, if the server allows that many.
    """

    method: str
    body: bytes
    metadata: Sequence[tuple[str, str]] = ()
    connections: int = 3
    calls: int = 256

    @contextmanager
    def hold(self, port: int) -> Iterator[list[Http2Connection]]:
        """Send all that the server accepts, and keep the connections open during the block."""
        with (
            open_connections(port, [b""] * self.connections) as sockets,
            selectors.DefaultSelector() as selector,
        ):
            connections = [Http2Connection(item, self) for item in sockets]
            for connection in connections:
                selector.register(connection.socket, selectors.EVENT_READ, connection)
            while events := selector.select(_select_timeout(connections)):
                for key, _ in events:
                    if not key.data.advance():
                        selector.unregister(key.fileobj)
            yield connections


@dataclass
class Http2Connection:
    """One connection of a `GrpcAttack`.

    Attributes:
        sent: The bytes of the body that were sent, for each stream that the server has not ended.
    """

    socket: socket.socket
    attack: GrpcAttack
    has_started: bool = False
    sent: dict[int, int] = field(default_factory=dict)
    _initial_window: int = DEFAULT_WINDOW_BYTES
    _connection_window: int = DEFAULT_WINDOW_BYTES
    _granted: dict[int, int] = field(default_factory=dict)
    _unparsed: bytes = b""

    def __post_init__(self) -> None:
        with suppress(ConnectionError):
            self.socket.sendall(PREFACE)
            self._send(SETTINGS, 0, 0, struct.pack(">HI", INITIAL_WINDOW_SIZE, 0))

    def advance(self) -> bool:
        """Handle the server's next frames and send what they allow. Return whether the connection is still open."""
        with suppress(ConnectionError):
            if data := self.socket.recv(2**20):
                self._handle_frames(self._unparsed + data)
                for stream in self.sent:
                    self._send_body(stream)
                return True
        self.has_started, self.sent = True, {}
        return False

    def _handle_frames(self, data: bytes) -> None:
        while len(data) >= (end := FRAME_HEADER_BYTES + int.from_bytes(data[:3])):
            kind, flags, stream = struct.unpack(">BBI", data[3:FRAME_HEADER_BYTES])
            self._handle_frame(kind, flags, stream, data[FRAME_HEADER_BYTES:end])
            data = data[end:]
        self._unparsed = data

    def _handle_frame(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        if kind == SETTINGS and not flags & ACK:
            settings = dict(struct.iter_unpack(">HI", payload))
            self._initial_window = settings.get(INITIAL_WINDOW_SIZE, self._initial_window)
            self._send(SETTINGS, ACK, 0, b"")
            if not self.has_started:
                self._open_streams(
                    min(self.attack.calls, settings.get(MAX_CONCURRENT_STREAMS, self.attack.calls))
                )
        elif kind == PING and not flags & ACK:
            self._send(PING, ACK, 0, payload)
        elif kind == WINDOW_UPDATE and stream:
            self._granted[stream] += int.from_bytes(payload)
        elif kind == WINDOW_UPDATE:
            self._connection_window += int.from_bytes(payload)
        elif kind == RST_STREAM or (kind == HEADERS and flags & END_STREAM):
            self.sent.pop(stream, None)

    def _open_streams(self, count: int) -> None:
        self.has_started = True
        request = {
            ":method": "POST",
            ":scheme": "http",
            ":path": f"/{self.attack.method}",
            ":authority": "localhost",
        }
        headers = [
            *request.items(),
            ("content-type", "application/grpc"),
            ("te", "trailers"),
            *self.attack.metadata,
        ]
        block = b"".join(
            b"\0" + _hpack_string(name) + _hpack_string(value) for name, value in headers
        )
        for stream in range(1, 2 * count, 2):
            self.sent[stream] = self._granted[stream] = 0
            for start in range(0, len(block), MAX_FRAME_BYTES):
                end = start + MAX_FRAME_BYTES
                flags = END_HEADERS if end >= len(block) else 0
                self._send(CONTINUATION if start else HEADERS, flags, stream, block[start:end])

    def _send_body(self, stream: int) -> None:
        body = self.attack.body
        while True:
            start = self.sent[stream]
            window = min(
                self._initial_window + self._granted[stream] - start, self._connection_window
            )
            size = min(window, MAX_FRAME_BYTES, len(body) - start)
            if size <= 0:
                return
            self._send(DATA, 0, stream, body[start : start + size])
            self.sent[stream] += size
            self._connection_window -= size

    def _send(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        self.socket.sendall(
            len(payload).to_bytes(3) + struct.pack(">BBI", kind, flags, stream) + payload
        )


def _select_timeout(connections: Sequence[Http2Connection]) -> float:
    return QUIET_SECONDS if all(item.has_started for item in connections) else WAIT_TIMEOUT_SECONDS


def _hpack_string(text: str) -> bytes:
    """Encode a string without compression (RFC 7541 §5.1 and §5.2)."""
    if len(text) < 127:
        return bytes([len(text)]) + text.encode()
    prefix, rest = [127], len(text) - 127
    while rest >= 128:
        prefix.append(rest % 128 + 128)
        rest //= 128
    return bytes([*prefix, rest]) + text.encode()


@contextmanager
def open_connections(port: int, starts: Sequence[bytes]) -> Iterator[list[socket.socket]]:
    """Open one connection for each of `starts`, and send that start of a request on it, unless the server closes it."""
    soft_limit, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(
        resource.RLIMIT_NOFILE, (max(soft_limit, min(hard_limit, 3 * len(starts))), hard_limit)
    )
    with ExitStack() as stack:
        connections = []
        for start in starts:
            connection = stack.enter_context(
                socket.create_connection(("127.0.0.1", port), WAIT_TIMEOUT_SECONDS)
            )
            connections.append(connection)
            with suppress(ConnectionError):
                connection.sendall(start)
        yield connections


def attack_public_ports(http_port: int, grpc_port: int, authorization: str) -> Iterator[str]:
    """Attack the inventory service in several ways, and yield the name of each attack while it lasts.

    Without limits, each of them would take more than 100 MiB. `authorization` is the header of a member of staff.
    """
    get_product, health = (
        "shop.inventory.v1.InventoryService/GetProduct",
        "grpc.health.v1.Health/Check",
    )
    reflection = "grpc.reflection.v1.ServerReflection/ServerReflectionInfo"
    unfinished = grpc_message(bytes(260_000))[:-1]
    # A request to list the services, whose `host` of 229,376 bytes is repeated in the response.
    echoed = grpc_message(b"\x0a\x80\x80\x0e" + b"a" * 229_376 + b"\x3a\x00")
    grpc_attacks = {
        "unfinished anonymous calls": GrpcAttack(get_product, unfinished),
        "unfinished health checks": GrpcAttack(health, unfinished),
        "unfinished calls with a token": GrpcAttack(
            get_product, unfinished, [("authorization", authorization)]
        ),
        "unread reflection responses": GrpcAttack(reflection, 4 * echoed, connections=20, calls=16),
        "large metadata": GrpcAttack(
            health, unfinished, [("padding", "a" * 30_000)], connections=10
        ),
    }
    for name, attack in grpc_attacks.items():
        with attack.hold(grpc_port):
            yield name
    post = b"POST /v1/products HTTP/1.1\r\nHost: localhost\r\nContent-Length: 262144\r\n"
    http_attacks = {
        "unfinished bodies": [post + b"\r\n" + bytes(262_143)] * 600,
        "unfinished headers": [post + b"Padding: " + b"a" * 32_000] * 3500,
    }
    for name, starts in http_attacks.items():
        with open_connections(http_port, starts):
            yield name


def read_memory_mib(pid: int, name: str = "VmHWM") -> float:
    """Return a field of a process's status in Linux. The default is its peak resident memory."""
    fields = dict(
        line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines()
    )
    return int(fields[name].split()[0]) / 1024
