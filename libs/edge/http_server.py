"""How every service is served over HTTP."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import uvicorn
from starlette.types import ASGIApp

from libs.edge.admission import Admission
from libs.edge.certificates import Certificates
from libs.edge.http_protocol import IDLE_SECONDS_MAX, ORDINARY, HttpProtocol, Patience, http_protocol
from libs.edge.listening import HTTP_BACKLOG


class HttpServer(uvicorn.Server):
    """Uvicorn, but the process's signals belong to us, and an idle one wakes once a second, not ten times."""

    def __init__(self, config: uvicorn.Config) -> None:
        super().__init__(config)
        self._stopped = asyncio.Event()

    async def main_loop(self) -> None:
        while not await self.on_tick(0):  # renews the date that answers carry
            with suppress(TimeoutError):
                async with asyncio.timeout(1.0):
                    await self._stopped.wait()

    def stop(self) -> None:
        self.should_exit = True
        self._stopped.set()

    @contextmanager
    def capture_signals(self) -> Iterator[None]:
        yield

    def stop_listening(self) -> None:
        for server in self.servers:
            server.close()

    def part(self) -> None:
        """The next answer on each connection is its last."""
        protocol = self.config.http_protocol_class
        assert issubclass(protocol, HttpProtocol)
        protocol.parts = True


def http_config(
    app: ASGIApp,
    drain_seconds: float,
    patience: Patience = ORDINARY,
    certificates: Certificates | None = None,
    admission: Admission | None = None,
) -> uvicorn.Config:
    """How every service is served over HTTP: to whom `admission` lets in, and with certificates to who shows one."""
    return uvicorn.Config(
        app,
        http=http_protocol(patience, admission),
        ws="none",
        backlog=HTTP_BACKLOG,
        lifespan="off",
        log_config=None,
        access_log=False,
        proxy_headers=False,
        server_header=False,
        timeout_keep_alive=IDLE_SECONDS_MAX,
        timeout_graceful_shutdown=max(int(drain_seconds), 1),
        ssl_context_factory=(lambda *_: certificates.for_http_server()) if certificates else None,
    )
