"""An HTTP proxy that duplicates, loses and reorders PUT requests."""

import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import cycle

import httpx

from dockyard_cli.system import HOST
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

FORWARD = "forward"
DUPLICATE = "duplicate"
DROP_RESPONSE = "drop the response"
WITHHOLD = "withhold the request"
LATE_COPY = "late copy"

# Few enough requests fail that the caller's circuit breaker normally stays closed.
MIXED_FAULTS = (DUPLICATE, FORWARD, DROP_RESPONSE, DUPLICATE, FORWARD, WITHHOLD, FORWARD)
# A late copy follows its original after this many other requests.
LATE_COPY_DISTANCE = 30


@dataclass(frozen=True, slots=True)
class Message:
    """A request, whose path ends with its operation."""

    path: str
    headers: dict[str, str]
    body: bytes

    @property
    def operation(self) -> str:
        return self.path.rpartition("/")[2]


@dataclass(frozen=True, slots=True)
class Delivery:
    """A request that the proxy has sent to its target. `status` is None if the target sent no response."""

    fault: str
    operation: str
    status: int | None


class UnreliableProxy:
    """A proxy that applies its faults in turn, and later delivers another copy of every request."""

    def __init__(self, url: str, target: httpx.Client) -> None:
        self.url = url
        self._target = target
        self._lock = threading.Lock()
        self._faults = cycle([FORWARD])
        self._withheld_operation = ""
        self._messages: list[Message] = []
        self._deliveries: list[Delivery] = []

    def reset(self, *faults: str, withheld_operation: str = "") -> None:
        """Forget all requests, and apply these faults from now on. Only `deliver_all_again` passes the operation on."""
        with self._lock:
            self._faults = cycle(faults)
            self._withheld_operation = withheld_operation
            self._messages = []
            self._deliveries = []

    def count_deliveries(self) -> Counter[Delivery]:
        with self._lock:
            return Counter(self._deliveries)

    def deliver_all_again(self) -> None:
        """Deliver a copy of every request, the newest first."""
        for message in reversed(self._messages):
            self._deliver(message, LATE_COPY)

    def handle(self, message: Message) -> httpx.Response | None:
        """Return the response for the caller, or None if the caller gets none."""
        with self._lock:
            fault = next(self._faults)
            self._messages.append(message)
            recent = self._messages[-LATE_COPY_DISTANCE:]

        if self._withheld_operation:
            is_withheld = message.operation == self._withheld_operation
            return None if is_withheld else self._deliver(message, FORWARD)

        if len(recent) == LATE_COPY_DISTANCE:
            self._deliver(recent[0], LATE_COPY)

        if fault == WITHHOLD:
            return None

        with ThreadPoolExecutor(1) as thread:
            if fault == DUPLICATE:
                thread.submit(self._deliver, message, fault)
            response = self._deliver(message, fault)

        return None if fault == DROP_RESPONSE else response

    def _deliver(self, message: Message, fault: str) -> httpx.Response | None:
        try:
            response = self._target.put(message.path, headers=message.headers, content=message.body)
        except httpx.TransportError:
            response = None

        status = None if response is None else response.status_code
        with self._lock:
            self._deliveries.append(Delivery(fault, message.operation, status))
        return response


@contextmanager
def run_proxy(target_url: str) -> Iterator[UnreliableProxy]:
    """Run a proxy on a free port for the duration of a `with` block."""
    target = httpx.Client(base_url=target_url, timeout=WAIT_TIMEOUT_SECONDS, trust_env=False)

    class Handler(BaseHTTPRequestHandler):
        def do_PUT(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            response = proxy.handle(Message(self.path, dict(self.headers), body))
            if response is None:
                return

            # The caller may have been killed.
            with suppress(ConnectionError):
                self.send_response_only(response.status_code)
                self.send_header("Content-Length", str(len(response.content)))
                self.send_header("Connection", "close")
                self.end_headers()
                self.wfile.write(response.content)

    with target, ThreadingHTTPServer((HOST, 0), Handler) as server:
        proxy = UnreliableProxy(f"http://{HOST}:{server.server_port}", target)
        threading.Thread(target=server.serve_forever).start()
        try:
            yield proxy
        finally:
            server.shutdown()
