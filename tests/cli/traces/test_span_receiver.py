"""Tests that the OTLP span receiver stores valid exports and rejects malformed or oversized ones."""

from collections.abc import Callable, Iterator
from pathlib import Path

import grpc
import pytest
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

from dockyard_cli.traces.otlp_receiver import SERVICE, run_receiver
from dockyard_cli.traces.store import SpanStore
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

MB = 1_000_000
OtlpRequestSender = Callable[[bytes, grpc.Compression], bytes]


@pytest.fixture
def send(tmp_path: Path) -> Iterator[OtlpRequestSender]:
    # A partial record, as left by a receiver that was killed during a write.
    (tmp_path / "spans").write_bytes(b"\0\0\0\x40half")
    with (
        run_receiver(SpanStore(tmp_path)) as endpoint,
        grpc.insecure_channel(
            endpoint.removeprefix("http://"), [("grpc.max_send_message_length", -1)]
        ) as channel,
    ):
        export: grpc.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(
            f"/{SERVICE}/Export"
        )
        yield lambda request, compression: bytes(
            export(request, timeout=WAIT_TIMEOUT_SECONDS, compression=compression)
        )


def export_request(name: str) -> bytes:
    request = ExportTraceServiceRequest()
    request.resource_spans.add().scope_spans.add().spans.add(name=name)
    return request.SerializeToString()


@pytest.mark.parametrize(
    ("make", "compression", "code"),
    [
        (lambda: b"\xff" * 100, grpc.Compression.NoCompression, grpc.StatusCode.INVALID_ARGUMENT),
        (
            lambda: export_request("x" * 5 * MB),
            grpc.Compression.NoCompression,
            grpc.StatusCode.RESOURCE_EXHAUSTED,
        ),
        (
            lambda: export_request("x" * 200 * MB),
            grpc.Compression.Gzip,
            grpc.StatusCode.RESOURCE_EXHAUSTED,
        ),
    ],
    ids=["malformed", "too large", "too large after decompression"],
)
def test_invalid_export_is_rejected_and_the_next_one_is_stored(
    send: OtlpRequestSender,
    tmp_path: Path,
    make: Callable[[], bytes],
    compression: grpc.Compression,
    code: grpc.StatusCode,
) -> None:
    with pytest.raises(grpc.RpcError) as raised:
        send(make(), compression)
    assert raised.value.code() is code
    assert send(export_request("compressed"), grpc.Compression.Gzip) == b""
    (stored,) = SpanStore(tmp_path).search(b"")
    assert stored.resource_spans[0].scope_spans[0].spans[0].name == "compressed"
