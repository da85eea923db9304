"""Installation of the servers that this machine lacks: `python -m dockyard.local.install WHEELS PROGRAM...`.

Uses conda-forge if conda, mamba or micromamba is on the PATH. If there is none, or it fails, installs the wheels pinned
in the requirements file WHEELS. Exits with 3 if PostgreSQL or Redis is still missing. Only tests need etcd.
"""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from dockyard.local import uv_pip
from dockyard.local.account import barrier_to, server_account
from dockyard.local.postgres import find_binaries
from dockyard.local.problems import EnvironmentProblem
from dockyard.local.programs import BESIDE, WHEELS, find
from dockyard.local.redis import find_redis

ETCD = "etcd"
CONDAS = ("micromamba", "mamba", "conda")
# What conda-forge calls each, in versions that we know.
PACKAGES = {"postgres": "postgresql>=18", "redis-server": "redis-server>=8", ETCD: "etcd>=3.4"}
INSTALL_SECONDS = 600.0


def lacking(programs: Sequence[str], search_path: str) -> list[str]:
    """Return those of `programs` that this machine does not have in a supported version."""
    missing = [] if any(find(ETCD, search_path)) else [ETCD]
    for program, look in (("postgres", find_binaries), ("redis-server", find_redis)):
        try:
            look(search_path)
        except EnvironmentProblem:
            missing.append(program)
    return [program for program in programs if program in missing]


def install_build(program: str, into: Path, search_path: str) -> None:
    """Conda-forge's, by the first conda on `search_path`. Raises EnvironmentProblem."""
    conda = next(filter(None, (shutil.which(name, path=search_path) for name in CONDAS)), None)
    if conda is None:
        raise EnvironmentProblem(f"{program} is not on the PATH, nor is a conda that could install it")
    into.parent.mkdir(parents=True, exist_ok=True)
    closed = barrier_to(into, server_account())
    if closed is not None and program == "postgres":
        # A copy elsewhere would look for its files here.
        raise EnvironmentProblem(f"conda-forge's PostgreSQL cannot be moved out of {closed}, which only root may enter")
    options = ["--yes", "--quiet", "--override-channels", "--channel", "conda-forge", "--prefix", str(into)]
    _run([conda, "create", *options, PACKAGES[program]])


def install_wheels(requirements: Path, into: Path) -> None:
    """All that `requirements` pins. Raises EnvironmentProblem."""
    options = ["--quiet", "--python", sys.executable, "--no-deps", "--reinstall", "--target", str(into)]
    _run([sys.executable, "-m", uv_pip.__name__, "install", *options, "--require-hashes", "-r", str(requirements)])


def _run(command: Sequence[str]) -> None:
    try:
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=INSTALL_SECONDS)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise EnvironmentProblem(str(error)) from None
    if done.returncode:
        raise EnvironmentProblem(f"{' '.join(command)} failed: {(done.stderr or done.stdout).strip()}")


@contextmanager
def _telling() -> Iterator[None]:
    """Says what went wrong, and goes on: there is another way, or `main` sees what is missing."""
    try:
        yield
    except EnvironmentProblem as problem:
        print(problem, file=sys.stderr)


def main(wheels: Path, programs: Sequence[str], search_path: str) -> int:
    """The exit code."""
    for program in lacking(programs, search_path):
        # An older one, or half of one.
        shutil.rmtree(BESIDE / program, ignore_errors=True)
        with _telling():
            install_build(program, BESIDE / program, search_path)
    # Nobody needs other wheels for etcd's.
    if needed := {*lacking(programs, search_path)} - {ETCD}:
        with _telling():
            install_wheels(wheels, BESIDE / WHEELS)
            print("wheels are installed instead", file=sys.stderr)
        needed = {*lacking(programs, search_path)} - {ETCD}
    return 3 if needed else 0


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]), sys.argv[2:], os.environ.get("PATH", "")))
