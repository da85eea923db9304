"""Tests of `SpanStore`, which appends OTLP export requests to size-limited files and searches them."""

from pathlib import Path

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

from dockyard_cli.traces.store import SpanStore


def encode_request(name: str) -> bytes:
    message = ExportTraceServiceRequest()
    message.resource_spans.add().scope_spans.add().spans.add(name=name)
    return message.SerializeToString()


def search_names(store: SpanStore, text: str) -> list[str]:
    return [
        message.resource_spans[0].scope_spans[0].spans[0].name
        for message in store.search(text.encode())
    ]


def test_stored_spans_are_found_by_content(tmp_path: Path) -> None:
    store = SpanStore(tmp_path / "traces")
    assert search_names(store, "") == []
    for name in ("ord_1 placed", "ord_2 placed", "ord_1 confirmed"):
        store.append(encode_request(name))
    assert search_names(SpanStore(tmp_path / "traces"), "ord_1") == [
        "ord_1 placed",
        "ord_1 confirmed",
    ]


def test_oldest_spans_are_dropped_to_bound_disk_usage(tmp_path: Path) -> None:
    store = SpanStore(tmp_path, max_file_bytes=2_000)
    for number in range(1_000):
        store.append(encode_request(f"number {number}"))
        assert sum(path.stat().st_size for path in tmp_path.iterdir()) < 2 * 2_100
    assert (
        search_names(store, "number 999") == ["number 999"]
        and search_names(store, "number 0") == []
    )
    assert 100 < len(search_names(store, "")) < 300


def test_partial_record_is_ignored_until_repair_truncates_it(tmp_path: Path) -> None:
    store = SpanStore(tmp_path)
    store.repair()
    store.append(encode_request("before"))
    with (tmp_path / "spans").open("ab") as file:
        file.write(b"\0\0\0\x40half")
    assert search_names(store, "") == ["before"]
    store.repair()
    store.append(encode_request("after"))
    assert search_names(store, "") == ["before", "after"]
