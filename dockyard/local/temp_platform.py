"""An instance for one measurement: in a home of its own, away from the ports of one that is up already."""

import shutil
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from dockyard.local.options import PlatformOptions
from dockyard.local.platform import LocalPlatform
from dockyard.local.service_config import PORT_OFFSET_STEP, find_free_offset
from libs.runtime.clock import random_fraction

PORT_OFFSET_MIN = 2000
# Whoever starts one at the same moment hardly looks for ports at the same place.
OFFSET_CHOICES = 200


@contextmanager
def temporary_platform(
    label: str, options: PlatformOptions, report: Callable[[str], None], *, keep: bool = False
) -> Iterator[LocalPlatform]:
    """It is removed unless something went wrong or it is to be kept; then `report` hears where it is."""
    temp_dir = Path(tempfile.mkdtemp(prefix=f"dockyard-{label}-"))
    # As root, PostgreSQL runs as another user, who must get through.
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
