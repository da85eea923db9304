"""Opens the store of leases that the settings name."""

import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from libs.cluster.lease_store import LeaseStore
from libs.cluster.postgres_lease_store import PostgresLeaseStore
from libs.runtime.database import Database


@asynccontextmanager
async def open_lease_store(
    url: str, ttl_seconds: float, database: Database, service: str, verify: ssl.SSLContext | None
) -> AsyncIterator[LeaseStore]:
    """`url` is `etcd://host:port,…`, or "" for the service's own `database`; `verify` is for TLS to an etcd."""
    if not url:
        yield PostgresLeaseStore(database, ttl_seconds)
        return
    # Some 10 MiB that a process without etcd does not need.
    from libs.cluster.etcd_lease_store import EtcdLeaseStore  # noqa: PLC0415

    store = EtcdLeaseStore(f"{url}/{service}", ttl_seconds, verify)
    try:
        yield store
    finally:
        await store.close()
