"""An optional store for carts: immutable Cassandra rows that are merged on read. See docs/shop/carts.md.

Cassandra resolves two writes to one cell by their timestamps, which would lose an edit. Each save therefore inserts a
row of its own. `cassandra.cql` has the schema.
"""

import asyncio
import math
from collections.abc import AsyncIterator, Callable, Sequence
from concurrent.futures import Future, InvalidStateError
from contextlib import asynccontextmanager, suppress
from datetime import timedelta
from functools import reduce
from typing import Any

import msgspec
from cassandra import ConsistencyLevel, DriverException
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import (
    EXEC_PROFILE_DEFAULT,
    Cluster,
    ExecutionProfile,
    NoHostAvailable,
    Session,
)
from cassandra.connection import ConnectionException
from cassandra.policies import (
    ConstantReconnectionPolicy,
    ConstantSpeculativeExecutionPolicy,
    DCAwareRoundRobinPolicy,
    TokenAwarePolicy,
    WhiteListRoundRobinPolicy,
)
from cassandra.protocol import ErrorMessage
from msgspec.structs import replace

from cart.domain import Cart
from cart.service import CartSettings
from cart.store import SUMMARY_RETENTION_FACTOR, CartKey, Consistency, check_cart_count
from dockyard import InDoubtError, StartupError, Transaction, UnavailableError

# A read that finds more rows than this replaces them with their merge.
MAX_ROWS = 8
# After this long without a response, the driver also sends the request to another node.
SPECULATION_DELAY_SECONDS = 0.5
RECONNECT_DELAY_SECONDS = 1.0
DRIVER_ERRORS = (DriverException, NoHostAvailable, ConnectionException, ErrorMessage)

SELECT = "SELECT row_id, cart, summary FROM cart.versions WHERE customer_id = ? AND cart_id = ?"
SELECT_CART_IDS = (
    "SELECT cart_id, TTL(cart) AS seconds_left, summary FROM cart.versions WHERE customer_id = ?"
)
INSERT_CART = (
    "INSERT INTO cart.versions (customer_id, cart_id, row_id, cart) VALUES (?, ?, ?, ?) USING TTL ?"
)
INSERT_SUMMARY = "INSERT INTO cart.versions (customer_id, cart_id, row_id, summary) VALUES (?, ?, ?, ?) USING TTL ?"
DELETE_CART = "DELETE FROM cart.versions WHERE customer_id = ? AND cart_id = ?"
# A batch in one partition is one mutation. No replica, hint or read repair has the deletes without the merged row.
INSERT = f"BEGIN UNLOGGED BATCH {INSERT_CART}; {INSERT_SUMMARY}; APPLY BATCH"
COMPACT = f"BEGIN UNLOGGED BATCH {INSERT_CART}; {INSERT_SUMMARY}; {DELETE_CART} AND row_id IN ?; APPLY BATCH"


class CassandraCartStore:
    """A `CartStore` in which a cart is one partition, with a row for each save. Create it with `open_store`."""

    is_replicated = True

    def __init__(
        self, session: Session, settings: CartSettings, new_id: Callable[[str], str]
    ) -> None:
        self._session = session
        self._max_carts = settings.max_carts_per_customer
        self._ttl_seconds = math.ceil(timedelta(days=settings.cart_retention_days).total_seconds())
        self._new_id = new_id

        statements = (SELECT, SELECT_CART_IDS, INSERT, COMPACT, DELETE_CART)
        self._statements = {cql: session.prepare(cql) for cql in statements}

    async def load(self, key: CartKey, consistency: Consistency) -> Cart:
        rows = await self._read(SELECT, key, consistency)
        return await self._compact(key, rows)

    async def update(
        self, key: CartKey, change: Callable[[Cart], Cart], consistency: Consistency
    ) -> Cart:
        rows = await self._read(SELECT, key, consistency)
        if not any(row.cart for row in rows):
            await self._check_cart_count(key)

        stored = await self._compact(key, rows)
        cart = change(stored)

        # Save an unchanged cart too: an earlier attempt may have reached fewer replicas than this one asks for.
        await self.save(key, cart, consistency)
        return cart

    async def delete_customer(self, tx: Transaction, customer_id: str) -> None:
        # Tombstones are kept only briefly, so a replica that missed the deletion would bring the cart back.
        rows = await self._read(SELECT_CART_IDS, [customer_id], Consistency.ALL)
        cart_ids = {row.cart_id for row in rows}

        for cart_id in cart_ids:
            try:
                await self._execute(DELETE_CART, [customer_id, cart_id], Consistency.ALL)
            except DRIVER_ERRORS as error:
                raise InDoubtError(
                    "not all replicas have confirmed the deletion of a cart; retry"
                ) from error

    async def save(self, key: CartKey, cart: Cart, consistency: Consistency) -> None:
        """Add a row to the cart's partition, without reading it."""
        try:
            await self._execute(INSERT, self._new_row(key, cart), consistency)
        except DRIVER_ERRORS as error:
            # Cassandra does not undo a write that reached too few replicas.
            raise InDoubtError(
                f"the cart was not confirmed at consistency {consistency}; send it again"
            ) from error

    async def _read(self, cql: str, values: Sequence[object], consistency: Consistency) -> Any:
        try:
            return await self._execute(cql, values, consistency)
        except DRIVER_ERRORS as error:
            raise UnavailableError(
                f"the cart could not be read at consistency {consistency}; retry later"
            ) from error

    async def _compact(self, key: CartKey, rows: Sequence[Any]) -> Cart:
        """Return the merge of a cart's rows. Above `MAX_ROWS`, also replace them with the merge."""
        cart = _merge_rows(rows)
        if any(row.cart for row in rows) and len(rows) > MAX_ROWS:
            # One replica is enough, because the others keep the old rows until they get this mutation.
            with suppress(*DRIVER_ERRORS):
                old_row_ids = [row.row_id for row in rows]
                values = (*self._new_row(key, cart), *key, old_row_ids)
                await self._execute(COMPACT, values, Consistency.ONE)
        return cart

    async def _check_cart_count(self, key: CartKey) -> None:
        with suppress(UnavailableError):  # Carts stay writable while nodes fail.
            rows = await self._read(SELECT_CART_IDS, [key.customer_id], Consistency.ONE)
            unexpired_ids = {row.cart_id for row in rows if row.seconds_left}
            ordered_ids = {row.cart_id for row in rows if _is_ordered(row)}
            other_ids = unexpired_ids - ordered_ids - {key.cart_id}
            check_cart_count(len(other_ids), self._max_carts)

    def _new_row(self, key: CartKey, cart: Cart) -> tuple[object, ...]:
        row_key = (*key, self._new_id("row"))
        summary_ttl_seconds = SUMMARY_RETENTION_FACTOR * self._ttl_seconds

        cart_values = (*row_key, msgspec.json.encode(cart), self._ttl_seconds)
        summary_values = (*row_key, msgspec.json.encode(cart.summarise()), summary_ttl_seconds)
        return cart_values + summary_values

    async def _execute(self, cql: str, values: Sequence[object], consistency: Consistency) -> Any:
        statement = self._statements[cql].bind(values)
        statement.consistency_level = ConsistencyLevel.name_to_value[consistency.name]
        statement.is_idempotent = True
        # No paging: a compaction between two pages could hide both the old rows and the merged one.
        statement.fetch_size = None

        response = self._session.execute_async(statement)
        done: Future[Any] = Future()

        def finish(outcome: object) -> None:
            # The driver calls this in its own thread: once per attempt that responds, and also after a cancellation.
            with suppress(InvalidStateError):
                if isinstance(outcome, Exception):
                    done.set_exception(outcome)
                else:
                    done.set_result(outcome)

        response.add_callbacks(finish, finish)
        return await asyncio.wrap_future(done)


@asynccontextmanager
async def open_store(
    settings: CartSettings, new_id: Callable[[str], str]
) -> AsyncIterator[CassandraCartStore]:
    """Connect to Cassandra for the duration of an `async with` block.

    Raises:
        StartupError: If no node accepts the connection, or if the table does not exist.
    """
    cluster = _configure_cluster(settings)
    try:
        try:
            store = await asyncio.to_thread(
                lambda: CassandraCartStore(cluster.connect(), settings, new_id)
            )
        except DRIVER_ERRORS as error:
            raise StartupError(
                f"cannot use Cassandra at {', '.join(settings.cassandra_hosts)}: {error}. Check the nodes and the"
                " credentials, and apply cart/cassandra.cql"
            ) from error
        yield store
    finally:
        await asyncio.to_thread(cluster.shutdown)


def _configure_cluster(settings: CartSettings) -> Cluster:
    hosts = settings.cassandra_hosts
    if settings.cassandra_pinned:
        load_balancing = WhiteListRoundRobinPolicy(hosts)
    else:
        load_balancing = TokenAwarePolicy(DCAwareRoundRobinPolicy())

    speculation = ConstantSpeculativeExecutionPolicy(SPECULATION_DELAY_SECONDS, max_attempts=2)
    profile = ExecutionProfile(
        load_balancing,
        request_timeout=settings.cassandra_timeout_seconds,
        speculative_execution_policy=speculation,
    )

    username = settings.cassandra_username
    password = settings.cassandra_password
    return Cluster(
        hosts,
        settings.cassandra_port,
        auth_provider=PlainTextAuthProvider(username, password) if username else None,
        execution_profiles={EXEC_PROFILE_DEFAULT: profile},
        protocol_version=5,
        reconnection_policy=ConstantReconnectionPolicy(RECONNECT_DELAY_SECONDS, max_attempts=None),
    )


def _is_ordered(row: Any) -> bool:
    return bool(row.summary and msgspec.json.decode(row.summary, type=Cart).order_id)


def _merge_rows(rows: Sequence[Any]) -> Cart:
    """Merge the rows of a cart. It has expired if only summaries are left."""
    carts = [msgspec.json.decode(row.cart, type=Cart) for row in rows if row.cart]
    summaries = [msgspec.json.decode(row.summary, type=Cart) for row in rows if not row.cart]
    cart = reduce(Cart.merge, carts, Cart())
    summary = reduce(Cart.merge, summaries, Cart())

    if not summaries:
        return cart
    if not carts:
        return summary.expire()

    # The summary of an old row must not remove the items that a newer row still has.
    return cart.merge(replace(summary, edits=cart.edits))
