"""Watching the source files, and finding the services that use the changed ones."""

from collections.abc import Collection, Generator, Iterable, Sequence
from contextlib import closing, suppress
from pathlib import Path

import watchfiles

from dockyard_cli.local.platform_home import PlatformHomeDirectory
from dockyard_cli.system import System

# How long the watcher waits for a change, and so how often new log lines are printed.
POLL_INTERVAL_MS = 50


def watch_files(directories: Sequence[str]) -> Generator[set[Path]]:
    """Yield the files that have changed, or an empty set after the poll interval. Watching begins at the first `next`.

    Caches, version control and editors' temporary files are ignored.
    """
    batches = watchfiles.watch(
        *directories,
        rust_timeout=POLL_INTERVAL_MS,
        yield_on_timeout=True,
        ignore_permission_denied=True,
    )
    with closing(batches):
        for batch in batches:
            yield {Path(name) for _, name in batch if not Path(name).is_dir()}


def files_used_by(
    service: str,
    changed: Collection[Path],
    system: System,
    home: PlatformHomeDirectory,
    *,
    has_failed: bool,
) -> list[Path]:
    """Return the changed files that are in a service's package, or that its process has imported.

    A service that `has_failed` to start may need any Python file, including one that did not exist yet.
    """
    imported: set[Path] = set()
    with suppress(FileNotFoundError):
        imported.update(map(Path, home.imports(service).read_text().splitlines()))

    packages = _package_directories(service, system)
    return sorted(
        path
        for path in changed
        if path in imported
        or any(map(path.is_relative_to, packages))
        or (has_failed and path.suffix == ".py")
    )


def list_migrations(service: str, system: System) -> set[Path]:
    """Return the Alembic scripts in a service's package."""
    return {
        path
        for package in _package_directories(service, system)
        for path in package.rglob("versions/*.py")
    }


def delete_bytecode(paths: Iterable[Path]) -> None:
    """Delete the cached bytecode of source files.

    Python regards it as current if the source's size and its modification time in whole seconds are unchanged, so it
    can miss the second of two quick saves.
    """
    for path in paths:
        for cached in (path.parent / "__pycache__").glob("*.pyc"):
            if cached.name.startswith(f"{path.stem}."):
                cached.unlink(missing_ok=True)


def _package_directories(service: str, system: System) -> list[Path]:
    return [Path(source, system.services[service].package) for source in system.sources]
