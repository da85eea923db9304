"""Temporary local instance for benchmarks and drills, with its own data directory and free ports."""

import shutil
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from dockyard.runtime.clock import random_fraction
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.local.service_config import PORT_OFFSET_STEP, find_free_offset

PORT_OFFSET_MIN = 2000
# A random starting offset makes port conflicts between concurrent starts unlikely.
OFFSET_CHOICES = 200


@contextmanager
def temporary_platform(
    label: str, options: PlatformOptions, report: Callable[[str], None], *, keep: bool = False
) -> Iterator[LocalPlatform]:
    """Run a local instance in a temporary directory for the duration of a `with` block.

    The directory is deleted afterwards, unless the block fails or `keep` is set. Its path is then passed to `report`.
    """
    temp_dir = Path(tempfile.mkdtemp(prefix=f"dockyard-{label}-"))
    # Under root, PostgreSQL runs as another user, which needs permission to traverse this directory.
    temp_dir.chmod(0o711)
    platform = LocalPlatform.open(temp_dir / "home")
    succeeded = False
    try:
        offset = find_free_offset(PORT_OFFSET_MIN + PORT_OFFSET_STEP * int(OFFSET_CHOICES * random_fraction()))
        platform.up(replace(options, port_offset=offset), stop_with_parent=True, report=report)
        yield platform
        succeeded = True
    finally:
        platform.down()
        if succeeded and not keep:
            shutil.rmtree(temp_dir, ignore_errors=True)
        else:
            report(f"data and logs are in {platform.home.path}")
