"""What services told of their spans, as they told it: OTLP requests in two bounded files, of which the older one goes.

Each request stands behind its length, four bytes with the highest first. Nothing is indexed: to keep spans costs
next to nothing, and what is looked for stands in a request as its own bytes.
"""

import errno
import os
from collections.abc import Iterator
from pathlib import Path

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

# Twice as much is kept: some 200,000 spans.
FILE_BYTES_MAX = 32 * 1024 * 1024
_LENGTH_BYTES = 4


class SpanStore:
    """Those of one directory. One process writes, any may read meanwhile."""

    def __init__(self, directory: Path, file_bytes_max: int = FILE_BYTES_MAX) -> None:
        self._directory = directory
        self._newer, self._older = directory / "spans", directory / "spans.1"
        self._file_bytes_max = file_bytes_max

    def append(self, request: bytes) -> None:
        """Raises OSError when the disk is full; what was kept before can be read all the same."""
        self._directory.mkdir(mode=0o700, exist_ok=True)
        record = len(request).to_bytes(_LENGTH_BYTES) + request
        with self._newer.open("ab", buffering=0) as file:
            size = file.tell()
            if file.write(record) < len(record):
                file.truncate(size)
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), str(self._newer))
        if size + len(record) > self._file_bytes_max:
            self._newer.replace(self._older)

    def repair(self) -> None:
        """For the writer, before it writes: cuts off what one that was killed left half written."""
        if self._newer.exists():
            os.truncate(
                self._newer, sum(_LENGTH_BYTES + len(payload) for payload in _iter_records(self._newer.read_bytes()))
            )

    def search(self, *needles: bytes) -> Iterator[ExportTraceServiceRequest]:
        """Every request with any of these bytes in it."""
        for path in (self._newer, self._older):
            try:
                content = path.read_bytes()
            except FileNotFoundError:
                continue
            for payload in _iter_records(content):
                if any(needle in payload for needle in needles):
                    yield ExportTraceServiceRequest.FromString(payload)


def _iter_records(content: bytes) -> Iterator[bytes]:
    """The whole ones: of the last a part may be all that is written yet."""
    offset = 0
    while offset < len(content):
        start = offset + _LENGTH_BYTES
        offset = start + int.from_bytes(content[offset:start])
        if offset <= len(content):
            yield content[start:offset]
