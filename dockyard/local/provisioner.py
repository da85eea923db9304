"""What services find when they start: a database each, its schema the newest, and a broker that answers."""

import os
import secrets
import signal
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

import msgspec

from dockyard.local.children import Program, start
from dockyard.local.databases import Wanted, database_name, provide
from dockyard.local.home import Home
from dockyard.local.keeper import Exits
from dockyard.local.problems import EnvironmentProblem
from dockyard.local.services import new_card_keys
from dockyard.local.state import Kept
from dockyard.local.waiting import last_words
from libs.kernel.errors import CannotStart, Unavailable
from libs.topology import SERVICES

MIGRATIONS = {service.name: service.migrations for service in SERVICES}


class Provisioner:
    """Makes databases and brings their schemas up to date."""

    def __init__(self, home: Home, exits: Exits, report: Callable[[str], None]) -> None:
        self._home = home
        self._exits = exits
        self._report = report

    def with_secrets(self, kept: Kept, names: Sequence[str]) -> Kept:
        """The same with a password for every service's role, and with keys for cards."""
        fresh = {name: secrets.token_urlsafe(24) for name in names if name not in kept.role_passwords}
        return replace(kept, role_passwords=kept.role_passwords | fresh, card_keys=kept.card_keys or new_card_keys())

    async def provide(
        self, admin_url: str, names: Sequence[str], passwords: Mapping[str, str], suffix: str
    ) -> Mapping[str, str]:
        """The database URLs by service, with the newest schema. Raises EnvironmentProblem."""
        wanted = [Wanted(name, database_name(name, suffix), passwords[name], MIGRATIONS[name]) for name in names]
        provided = await provide(admin_url, wanted)
        if provided.stale:
            self._report("migrating " + ", ".join(sorted(provided.stale)))
            await self._migrate([(provided.urls[name], str(MIGRATIONS[name])) for name in sorted(provided.stale)])
        return provided.urls

    async def _migrate(self, targets: Sequence[tuple[str, str]]) -> None:
        """All in one other process: Alembic is imported once, and not by us."""
        process = start(
            Program(
                argv=[sys.executable, "-P", "-m", "dockyard.local.schemas"],
                log=self._home.log("migrations"),
                on_orphaned=signal.SIGKILL,
                environ=os.environ,
                directory=self._home.path,
                stdin=msgspec.json.encode(targets).decode(),
            )
        )
        try:
            code = await self._exits.of(process)
        finally:
            # A migration is one transaction: an interrupted one left nothing.
            if process.poll() is None:
                process.kill()
                process.wait()
        if code != 0:
            log = self._home.log("migrations")
            raise EnvironmentProblem(f"the schemas could not be migrated: {last_words(log)} (see {log})")


async def check_redis(url: str, namespace: str) -> None:
    """Check a Redis that the user provided. Raises EnvironmentProblem if the services could not use it."""
    from libs.messaging.redis_streams import RedisStreamsBroker

    try:
        broker = RedisStreamsBroker.open(url, namespace)
        try:
            await broker.probe()
        finally:
            await broker.close()
    except CannotStart as error:
        raise EnvironmentProblem(f"DOCKYARD_REDIS_URL: {error}") from None
    except Unavailable as error:
        advice = "start it, or correct or unset DOCKYARD_REDIS_URL (rediss:// is for servers with TLS)"
        raise EnvironmentProblem(f"{error.message}; {advice}") from None
