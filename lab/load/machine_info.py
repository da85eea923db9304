"""Hardware and software details of the machine, which are included in benchmark results."""

import os
import platform
from collections.abc import Mapping
from pathlib import Path


def describe_machine() -> dict[str, str | int | float]:
    """Return this machine's CPU model, usable cores, memory in GiB, operating system and Python version."""
    return {
        "cpu": _read_field(Path("/proc/cpuinfo"), "model name") or platform.processor() or "unknown",
        "cores": len(os.sched_getaffinity(0)),
        "memory_gib": round(os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30, 1),
        "system": f"{platform.system()} {platform.release()}",
        "python": platform.python_version(),
    }


def format_machine(machine: Mapping[str, object]) -> str:
    """Format the machine details from `describe_machine` as one line."""
    return "{cpu}, {cores} cores, {memory_gib} GiB, {system}, Python {python}".format(**machine)


def _read_field(path: Path, name: str) -> str:
    if not path.exists():
        return ""
    for line in path.read_text().splitlines():
        key, _, value = line.partition(":")
        if key.strip() == name:
            return value.strip()
    return ""
