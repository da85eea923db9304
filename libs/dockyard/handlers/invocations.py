"""Invoking the handlers of one transaction, so that an invocation that is refused leaves no writes. See ADR 18."""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext
from contextvars import copy_context
from functools import partial
from typing import Any, cast

from dockyard.context.unit_of_work import UnitOfWork
from dockyard.db.group_session import GroupSession
from dockyard.db.statements import only_uses_rows
from dockyard.errors import DockyardError, InDoubtError, UnavailableError
from dockyard.handlers.watchdog import Invocation, Watchdog

# Loads the rows for the invocations in a slice into the session, and returns them: a session has only weak references.
RowLoader = Callable[[slice], Awaitable[object]]


async def invoke_handlers[R](
    unit: UnitOfWork, invocations: Sequence[Invocation[R]], prefetch: RowLoader | None = None
) -> list[R | DockyardError]:
    """Invoke the handlers in order, and return each result or refusal, such as a `RejectedError` or a `NotFoundError`.

    The invocations of a group share a session, which is flushed after each. A single invocation runs in a savepoint,
    which a refusal rolls back, unless the whole transaction can be rolled back instead.

    Raises:
        InvocationRefusedError: In an exclusive unit. The caller must roll back, and may repeat it with `refusals`.
        Exception: Any other error of a handler, or `GroupFailedError`. The caller must roll back the transaction.
    """
    if not invocations:
        return []

    watchdog = Watchdog(unit.context.settings, unit.connection, unit.lock_deadline)
    sequence = _InvocationSequence(unit, watchdog, invocations, prefetch)

    timing = unit.group_timing
    if len(invocations) > 1 or timing is not None:
        with timing.watch_group(watchdog.time_out) if timing else nullcontext():
            return await sequence.invoke_all()

    name = invocations[0].name
    if name in unit.refusals:
        return [unit.refusals[name]]

    await unit.flush()  # An error in earlier writes is not this invocation's refusal.
    try:
        async with nullcontext() if unit.rolls_back_on_refusal else unit.savepoint():
            return [await sequence.invoke_only()]
    except DockyardError as error:
        if not _is_refusal(error):
            raise
        if unit.rolls_back_on_refusal:
            raise InvocationRefusedError(name, error) from error
        return [error]


class GroupFailedError(Exception):
    """An error for an invocation that needs a transaction of its own, such as one refused after it had written."""


class InvocationRefusedError(Exception):
    """An error that rolls back the transaction of an invocation of the function `name`, which has raised `error`."""

    def __init__(self, name: str, error: DockyardError) -> None:
        self.name = name
        self.error = error


def _is_refusal(error: DockyardError) -> bool:
    return not isinstance(error, UnavailableError | InDoubtError)


class _InvocationSequence:
    """The invocations of one transaction, with the rows that were loaded for them."""

    def __init__(
        self,
        unit: UnitOfWork,
        watchdog: Watchdog,
        invocations: Sequence[Invocation[Any]],
        prefetch: RowLoader | None,
    ) -> None:
        self._unit = unit
        self._watchdog = watchdog
        self._invocations = invocations
        self._prefetch = prefetch
        self._rows: object = None

    async def invoke_only(self) -> Any:
        """Invoke the only handler, and write what it has buffered."""
        await self._load(slice(None))
        result = await self._watchdog.invoke(self._invocations[0])
        await self._flush()
        await self._unit.connection.end_session()
        return result

    async def invoke_all(self) -> list[Any]:
        """Invoke the handlers of a group, each of which sees the database as the earlier ones have left it."""
        connection = self._unit.connection
        timing = self._unit.group_timing
        await connection.begin_group()
        await self._load(slice(None))

        has_prefetched_rows = self._session.can_be_shared
        if has_prefetched_rows:
            connection.application_sql.clear()  # The prefetch function serves all invocations.
        else:
            await self._separate()

        outcomes = []
        is_shared = has_prefetched_rows
        for index, invocation in enumerate(self._invocations):
            with timing.measure_invocation() if timing else nullcontext():
                if not has_prefetched_rows:
                    await self._load(slice(index, index + 1))
                outcome, needs_reload = await self._invoke_shared(invocation, is_shared=is_shared)

            outcomes.append(outcome)
            is_shared = not needs_reload
            # The buffered writes of a single invocation get its settings, as they do without a group.
            if needs_reload and len(self._invocations) > 1:
                await self._separate()
                has_prefetched_rows = False

        await connection.end_session()
        await self._flush()
        return outcomes

    async def _separate(self) -> None:
        """Give the next invocation neither the objects nor the database settings of the earlier ones."""
        await self._unit.connection.end_session()
        await self._unit.connection.reset_settings()

    @property
    def _session(self) -> GroupSession:
        return cast(GroupSession, self._unit.connection.handler_session)

    async def _invoke_shared(
        self, invocation: Invocation[Any], *, is_shared: bool
    ) -> tuple[Any, bool]:
        """Invoke one handler of a group. Return its outcome, and whether the next one needs a new session."""
        unit = self._unit
        connection = unit.connection
        session = self._session

        use = session.begin_invocation(is_shared=is_shared)
        statements = connection.raw_statement_count
        deferred = unit.deferred_count
        callbacks = len(unit.callbacks)

        try:
            outcome = await self._watchdog.invoke(invocation)
        except DockyardError as error:
            if not _is_refusal(error):
                raise

            has_run_sql = connection.raw_statement_count != statements
            has_other_writes = has_run_sql or unit.deferred_count != deferred
            if use.has_flushed or session.has_unflushed_changes or has_other_writes:
                raise GroupFailedError(
                    f"{invocation.name} raised {error.code} after it had written"
                ) from error

            del unit.callbacks[callbacks:]
            use.is_refused = True
            if session.has_commit_listeners:
                await connection.report_refusal()
            outcome = error

        if use.has_read_outdated:
            raise GroupFailedError(
                f"{invocation.name} has read its group's objects after its own SQL"
            )
        if use.has_skipped_filter or use.has_shared_a_target:
            raise GroupFailedError(
                f"{invocation.name} has got one of its group's objects without its query's options or listeners"
            )

        has_raw_sql = connection.raw_statement_count != statements
        may_have_settings = not all(map(only_uses_rows, connection.application_sql))
        if has_raw_sql or may_have_settings or not session.hand_over(use):
            return outcome, True

        connection.application_sql.clear()
        return outcome, False

    async def _load(self, part: slice) -> None:
        if self._prefetch is None:
            return

        first, *others = self._invocations[part]
        variables = copy_context() if others else first.variables
        load = partial(self._prefetch, part)
        name = f"the prefetch function of {first.name}"

        invocation = Invocation(name, load, first.timeout_seconds, variables, is_prefetch=True)
        self._rows = await self._watchdog.invoke(invocation)

    async def _flush(self) -> None:
        """Write the buffered items. This is supervised too, because `tx.defer` takes an application's function."""
        if not self._unit.has_buffered_items:
            return

        first = self._invocations[0]
        writes = Invocation(
            f"the writes of {first.name}",
            self._unit.flush,
            first.timeout_seconds,
            keeps_settings=True,
        )
        await self._watchdog.invoke(writes)
