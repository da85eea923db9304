"""Leases as rows of the service's own database: nothing more to run, and the database's clock decides."""

from collections.abc import Sequence

from sqlalchemy import Double, bindparam, text

from libs.cluster.lease import LEASE_TTL_SECONDS_MAX
from libs.cluster.lease_store import Member, lease_lost_error
from libs.runtime.database import Database

LEASES_DDL = (
    """
    CREATE TABLE replica_leases (
        token bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
        process text COLLATE "C" NOT NULL,
        expires_at timestamptz NOT NULL
    ) WITH (fillfactor = 50)
    """,
)

_TTL_PARAM = bindparam("seconds", type_=Double)
ACQUIRE = text(
    """
    INSERT INTO replica_leases (process, expires_at)
    VALUES (:process, clock_timestamp() + make_interval(secs => :seconds)) RETURNING token
    """
).bindparams(_TTL_PARAM)
# Everybody whose lease lasts, the caller among them; nobody when the caller's is over. Old rows are of no more use.
# What ends later than any lease does was written before the database's clock was set back: who lives renews it at once.
RENEW = text(
    """
    WITH renewed AS (
        UPDATE replica_leases SET expires_at = clock_timestamp() + make_interval(secs => :seconds)
         WHERE token = :token AND expires_at > clock_timestamp() RETURNING token),
    forgotten AS (DELETE FROM replica_leases WHERE expires_at < clock_timestamp() - interval '1 minute')
    SELECT token, process FROM replica_leases
     WHERE expires_at > clock_timestamp() AND EXISTS (SELECT FROM renewed)
       AND (expires_at < clock_timestamp() + make_interval(secs => :seconds_max) OR token = :token)
     ORDER BY token
    """
).bindparams(_TTL_PARAM, bindparam("seconds_max", LEASE_TTL_SECONDS_MAX, type_=Double))
RELEASE = text("DELETE FROM replica_leases WHERE token = :token")


class PostgresLeaseStore:
    """`database` should have a connection for this alone: a lease must not be lost because others are busy."""

    def __init__(self, database: Database, ttl_seconds: float) -> None:
        self._database = database
        self.ttl_seconds = ttl_seconds

    async def acquire(self, process: str) -> int:
        async with self._database.read() as connection:
            return int(await connection.scalar(ACQUIRE, {"process": process, "seconds": self.ttl_seconds}))

    async def renew(self, token: int) -> Sequence[Member]:
        async with self._database.read() as connection:
            rows = await connection.execute(RENEW, {"token": token, "seconds": self.ttl_seconds})
        if not rows:
            raise lease_lost_error(token)
        return [Member(*row) for row in rows]

    async def release(self, token: int) -> None:
        async with self._database.read() as connection:
            await connection.execute(RELEASE, {"token": token})
