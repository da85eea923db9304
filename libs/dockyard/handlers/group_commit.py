"""Group commit: the invocations that arrive during one transaction share the next. See ADR 18.

Only a handler with `group_commit=True` uses this module. A group has no recovery of its own. If it
is rolled back, the executor gives each of its invocations a transaction, as it does by default.
The rules for sharing a session are in `dockyard.db.group_session`.
"""

from collections.abc import Awaitable, Callable, Sequence

from dockyard.batching.batcher import Batcher, LingerPolicy
from dockyard.batching.group_timing import GroupTiming
from dockyard.context.framework_context import FrameworkContext
from dockyard.context.unit_of_work import UnitOfWork, open_unit
from dockyard.errors import InDoubtError
from dockyard.handlers.ticket import Ticket
from dockyard.telemetry import metrics
from dockyard.telemetry.logs import get_logger

log = get_logger(__name__)


class GroupCommit[ItemT, OutcomeT]:
    """The runner of one handler's groups, one at a time. `Executor` documents the arguments.

    Attributes:
        queue: Collects tickets into groups. A ticket's result is a list with its outcome, or an
            empty list if the invocation must run alone.
    """

    def __init__(
        self,
        context: FrameworkContext,
        name: str,
        body: Callable[[UnitOfWork, Sequence[ItemT]], Awaitable[Sequence[OutcomeT]]],
        linger: LingerPolicy | None,
    ) -> None:
        self._context = context
        self._name = name
        self._body = body

        self._group_timing = GroupTiming(context.settings.timeouts.group_commit_seconds)
        self.queue: Batcher[Ticket[ItemT], list[OutcomeT]] = Batcher(
            name, self._run_group, max_batch_size=self._group_timing.choose_size, linger=linger
        )

    async def _run_group(self, tickets: Sequence[Ticket[ItemT]]) -> list[list[OutcomeT]]:
        """Run invocations in one transaction. If it certainly did not commit, queue them again."""
        if self._group_timing.is_paused:
            return [[] for _ in tickets]

        outcomes = None
        begun = []
        try:
            async with open_unit(self._context, in_main_pool=False) as unit:
                unit.group_timing = self._group_timing
                begun = [ticket for ticket in tickets if ticket.begin()]
                items = [ticket.item for ticket in begun]
                outcomes = await self._body(unit, items) if items else ()
        except Exception as error:
            may_have_committed = outcomes is not None and isinstance(error, InDoubtError)
            if may_have_committed:
                raise

            # The invocation that caused the error fails again in its own transaction.
            self._report_failure(len(tickets), error)
            for ticket in begun:
                ticket.resume_waiting()
            return [[] for _ in tickets]

        by_ticket = {ticket: [outcome] for ticket, outcome in zip(begun, outcomes, strict=True)}
        return [by_ticket.get(ticket, []) for ticket in tickets]

    def _report_failure(self, size: int, error: Exception) -> None:
        metrics.GROUPS_FAILED.labels(self._name).inc()
        extra = {"handler": self._name, "invocations": size, "error": type(error).__name__}
        log.info("group commit failed; running each invocation alone", extra=extra)
