"""Temporary local instance for tests and benchmarks, with its own data directory and free ports."""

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
    options: PlatformOptions | None = None, report: Callable[[str], None] = lambda _: None, *, keep: bool = False
) -> Iterator[LocalPlatform]:
    """Run a system in a temporary directory, on free ports and empty databases, for the duration of a `with` block.

    The block starts when all services are ready. They stop when it ends, or when this process is killed.

    Args:
        options: What to run. Defaults to all services of the system that `System.find` finds.
        report: Receives progress messages, and the path of the directory if that is kept.
        keep: True to keep the directory with its data and logs. It is always kept if the block fails.

    Raises:
        HostEnvironmentError: If PostgreSQL, Redis or a service cannot be started.
    """
    options = options or PlatformOptions()
    temp_dir = Path(tempfile.mkdtemp(prefix=f"dockyard-{options.system.name}-"))
    # Under root, PostgreSQL runs as another user, which needs permission to traverse this directory.
    temp_dir.chmod(0o711)
    platform = LocalPlatform.open(temp_dir / "home")
    succeeded = False
    try:
        offset = find_free_offset(
            options.system, PORT_OFFSET_MIN + PORT_OFFSET_STEP * int(OFFSET_CHOICES * random_fraction())
        )
        platform.up(replace(options, port_offset=offset), stop_with_parent=True, report=report)
        yield platform
        succeeded = True
    finally:
        platform.down()
        if succeeded and not keep:
            shutil.rmtree(temp_dir, ignore_errors=True)
        else:
            report(f"data and logs are in {platform.home.path}")
