"""A test helper that simulates a full disk for the current process by limiting the size of files."""

import resource
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def simulate_full_disk(max_bytes: int = 10) -> Iterator[None]:
    """Make writes fail beyond `max_bytes` bytes of any file during the block, using `RLIMIT_FSIZE`."""
    soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (max_bytes, hard))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))
