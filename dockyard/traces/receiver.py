"""`python -m dockyard.traces.receiver HOME PORT`: takes spans by OTLP over gRPC, and keeps them in the home."""

import signal
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import grpc
from google.protobuf.message import DecodeError
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

from dockyard.local.home import HomeDirectory
from dockyard.traces.store import SpanStore
from libs.topology import HOST

SERVICE = "opentelemetry.proto.collector.trace.v1.TraceService"
# An answer without fields: everything was taken.
EMPTY_RESPONSE = b""
# Each service sends one request at a time, of at most 4 MB (gRPC's own limit, before and after it is unpacked).
CONCURRENT_RPCS_MAX = 16


@contextmanager
def run_receiver(store: SpanStore, port: int = 0) -> Iterator[str]:
    """Keeps what arrives until the block ends; yields the address, with a free port if none is given."""

    store.repair()

    def export(request: bytes, context: grpc.ServicerContext) -> bytes:
        try:
            ExportTraceServiceRequest.FromString(request)
            store.append(request)
        except DecodeError as error:
            context.abort(grpc.StatusCode.INVALID_ARGUMENT, str(error))
        except OSError as error:
            # Whoever sent it tries again for as long as there is room to keep it.
            context.abort(grpc.StatusCode.UNAVAILABLE, str(error))
        return EMPTY_RESPONSE

    # One thread, because one may write. Without (de)serialisers requests stay the bytes that they are.
    server = grpc.server(
        ThreadPoolExecutor(max_workers=1),
        options=[("grpc.so_reuseport", 0)],
        maximum_concurrent_rpcs=CONCURRENT_RPCS_MAX,
    )
    handlers: dict[str, grpc.RpcMethodHandler[bytes, bytes]] = {"Export": grpc.unary_unary_rpc_method_handler(export)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(SERVICE, handlers)])
    bound_port = server.add_insecure_port(f"{HOST}:{port}")
    server.start()
    try:
        yield f"http://{HOST}:{bound_port}"
    finally:
        server.stop(grace=None).wait()


def _main(home: Path, port: int) -> None:
    signals = {signal.SIGTERM, signal.SIGINT}
    # Before any thread starts: those inherit it, and the signal waits for us.
    signal.pthread_sigmask(signal.SIG_BLOCK, signals)
    with run_receiver(SpanStore(HomeDirectory(home).traces), port):
        signal.sigwait(signals)


if __name__ == "__main__":
    _main(Path(sys.argv[1]), int(sys.argv[2]))
