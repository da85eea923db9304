"""Schema migration for the databases of a local instance.

The migrations run in one child process, so the supervisor never imports a service's code, and the services share the
cost of their imports. The child is `python -m dockyard_cli.local.migrate`, with its task as JSON on standard input.
"""

import asyncio
import sys
import traceback
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

import msgspec

from dockyard_cli.credentials import environ_without_token
from dockyard_cli.local.errors import HostEnvironmentError
from dockyard_cli.system import System, SystemFileError

# The child prints this before the name of each service whose schema it has changed.
MIGRATED_MARKER = "migrated: "


@dataclass(frozen=True, slots=True)
class _Task:
    system: System
    urls: dict[str, str]
    home: str


async def migrate_all(
    system: System, urls: Mapping[str, str], report: Callable[[str], None], home: Path | None = None
) -> None:
    """Run the pending schema migrations on each service database in `urls`.

    Args:
        system: The system that the services belong to.
        urls: The URLs of the databases to migrate, by service name.
        report: Called with a progress message that names the migrated services, if there are any.
        home: The data directory to name in the error message if its databases cannot be migrated. None if the
            databases are stored elsewhere.

    Raises:
        HostEnvironmentError: If a service cannot be imported or its database cannot be migrated.
    """
    pipe = asyncio.subprocess.PIPE
    child = await asyncio.create_subprocess_exec(
        sys.executable, "-P", "-m", __name__, stdin=pipe, stdout=pipe, stderr=pipe, env=environ_without_token()
    )
    try:
        output, errors = await child.communicate(msgspec.json.encode(_Task(system, dict(urls), str(home or ""))))
    except asyncio.CancelledError:
        child.kill()
        await child.wait()
        raise
    if child.returncode:
        lines = errors.decode(errors="replace").strip().splitlines()
        raise HostEnvironmentError(lines[-1] if lines else f"the migrations ended with code {child.returncode}")
    lines = output.decode(errors="replace").splitlines()
    if migrated := [line.removeprefix(MIGRATED_MARKER) for line in lines if line.startswith(MIGRATED_MARKER)]:
        report("migrated " + ", ".join(sorted(migrated)))


def find_migrations(system: System, name: str) -> Path | None:
    """Import a service and return the directory of its migrations, if it has any."""
    main = system.import_module(f"{system.services[name].package}.main")
    directory: Path | None = main.service.migrations
    return directory


async def migrate_or_exit(system: System, name: str, url: str, home: str) -> bool:
    """Import a service and migrate its database, or exit with a one-line description of the failure.

    Returns True if the schema was changed. `home` is as in `migrate_all`, or empty.
    """
    from dockyard.db.schema import SchemaMismatchError, migrate, require_migrations

    try:
        directory = find_migrations(system, name)
    except SystemFileError as error:
        sys.exit(str(error))
    except Exception as error:  # noqa: BLE001  (the service's code may raise anything)
        sys.exit(f"{name} cannot be imported: {_describe(error, system)}")
    try:
        require_migrations(name, directory)
        return await migrate(url, directory)
    except Exception as error:  # noqa: BLE001  (so may its migrations)
        if home and isinstance(error, SchemaMismatchError):
            sys.exit(f"{error}. To start again without data, delete {home}, or choose another directory with --home")
        sys.exit(f"the schema of {name} could not be migrated: {_describe(error, system)}")


def _describe(error: Exception, system: System) -> str:
    """Describe an error in one line, which ends with the innermost place in the system's own code, if there is one."""
    if isinstance(error, SyntaxError) and error.filename:
        return f"{type(error).__name__}: {error.msg} (in {error.filename}, line {error.lineno})"
    frames = traceback.extract_tb(error.__traceback__)
    own = [frame for frame in frames if system.owns(frame.filename)]
    place = f" (in {own[-1].filename}, line {own[-1].lineno})" if own else ""
    return " ".join(f"{type(error).__name__}: {error}".split()) + place


def _main() -> None:
    task = msgspec.json.decode(sys.stdin.buffer.read(), type=_Task)
    # Coordinators go first: only they can resolve the prepared transactions that lock their participants' tables.
    for name in (name for group in task.system.callers_first() for name in group if name in task.urls):
        if asyncio.run(migrate_or_exit(task.system, name, task.urls[name], task.home)):
            print(MIGRATED_MARKER + name, flush=True)


if __name__ == "__main__":
    _main()
