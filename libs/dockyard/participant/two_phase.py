"""A participant's side of two-phase commit: actions in prepared transactions, whose results can be replayed."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from sqlalchemy import text

from dockyard.core.context import ServiceContext
from dockyard.core.unit_of_work import UnitOfWork
from dockyard.db.connection import Connection
from dockyard.errors import InvalidRequestError, UnavailableError
from dockyard.messaging.publisher import Publisher
from dockyard.participant.action_command import ActionCommand
from dockyard.participant.barrier import Operation
from dockyard.participant.holds import add_holds
from dockyard.participant.prepare_manager import TwoPhasePrepareManager
from dockyard.participant.prepared_transactions import GID_BYTES_MAX, PreparedTransactionStore
from dockyard.participant.results import Outcome, StoredResult, key_reused_error

# Applies a command in a unit of work, and returns its outcome and whether to prepare the transaction. The second
# argument is `wait_for_locks`.
Vote = Callable[[UnitOfWork, bool], Awaitable[tuple[Outcome, bool]]]

SELECT_PREPARED_RESULT = text(
    "SELECT fingerprint, result FROM holds WHERE transaction_id = :transaction_id AND step = :step"
)


@dataclass(frozen=True, slots=True)
class _Prepare:
    command: ActionCommand
    vote: Vote


class TwoPhaseResource:
    """The prepared transactions of a service's actions. Each step of a distributed transaction has its own.

    Attributes:
        store: The prepared transactions in PostgreSQL.
    """

    def __init__(self, context: ServiceContext) -> None:
        self._context = context
        self.store = PreparedTransactionStore(context.database, context.name, context.short_lock_database)
        self._manager: TwoPhasePrepareManager[_Prepare, Outcome] = TwoPhasePrepareManager(
            self.store,
            context.name,
            self._vote,
            lambda prepare: _prepared_name(prepare.command),
            in_flight_max=max(1, context.settings.database_pool_size // 2),
        )
        context.on_drain(self._manager.drain)

    async def prepare(self, command: ActionCommand, vote: Vote, deadline_at: float) -> Outcome:
        """Run `vote` in a database transaction, prepare it if the vote is yes, and return the command's outcome.

        `after_commit` callbacks are dropped, because any replica may commit the transaction.

        Raises:
            InvalidRequestError: If the transaction id is too long for the name of a prepared transaction.
            UnavailableError: If this attempt prepared nothing, for example because `deadline_at` has passed.
            InDoubtError: If the transaction may have been prepared. It is safe to retry.
        """
        self.check_name(command)
        outcome = await self._manager.prepare(_Prepare(command, vote), deadline_at)
        return await self._replay(command) if outcome is None else outcome

    def check_name(self, command: ActionCommand) -> None:
        """Raise `InvalidRequestError` if the transaction id is too long for the name of a prepared transaction."""
        excess = len(self.store.gid(_prepared_name(command))) - GID_BYTES_MAX
        if excess > 0:
            raise InvalidRequestError(
                f"the transaction_id of a prepare may have at most {len(command.transaction_id) - excess} characters"
            )

    async def finish(self, command: ActionCommand, *, wait_for_locks: bool) -> None:
        """Commit or roll back the prepared transaction of a confirm or a compensation, if there is one."""
        if command.operation is Operation.CONFIRM:
            if await self._manager.commit(_prepared_name(command)):
                self._context.get(Publisher).wake_relay()
        else:
            await self._manager.roll_back(_prepared_name(command), wait_for_locks=wait_for_locks)

    async def _vote(self, connection: Connection, prepare: _Prepare, wait_for_locks: bool) -> tuple[Outcome, bool]:
        unit = UnitOfWork(self._context, connection)
        outcome, votes_yes = await prepare.vote(unit, wait_for_locks)
        await unit.flush()
        if votes_yes:
            assert isinstance(outcome, StoredResult), "only a success is prepared"
            # This transaction has claimed the command's key, so no other attempt can overwrite the hold.
            async with self._context.short_lock_database.transaction() as side_connection:
                await add_holds(self._context, side_connection, [(prepare.command, outcome.payload or b"")])
        return outcome, votes_yes

    async def _replay(self, command: ActionCommand) -> Outcome:
        """Return the result of a command that an earlier attempt has prepared."""
        values = {"transaction_id": command.transaction_id, "step": command.step}
        async with self._context.short_lock_database.read() as connection:
            hold = (await connection.execute(SELECT_PREPARED_RESULT, values)).one_or_none()
        if hold is None:
            return UnavailableError("the prepared transaction has just ended; retry", code="database-busy")
        fingerprint, result = hold
        return StoredResult(result) if fingerprint == command.claim_request.fingerprint else key_reused_error()


def _prepared_name(command: ActionCommand) -> str:
    """Return the name of a step's prepared transaction. A transaction id contains no space."""
    return f"{command.transaction_id} {command.step}"
