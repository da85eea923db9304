"""The safeguards that a service's composition root wires in."""

from collections.abc import Callable
from dataclasses import dataclass

from libs.messaging.inbox import Inbox
from libs.participant.barrier import Barrier
from libs.participant.decision_log import Decide, cancel_durably
from libs.participant.postgres_barrier import PostgresBarrier
from libs.runtime.connection import Connection


@dataclass(frozen=True, slots=True)
class Safeguards:
    """The implementations of a service's safeguards.

    Production always uses the defaults. Drills and tests replace single fields with null objects, through
    `dockyard.control_group`, to show what goes wrong without them.
    """

    barrier: Callable[[Connection], Barrier] = PostgresBarrier
    """Creates a transaction's barrier, which makes commands idempotent."""

    inbox: Callable[[Connection, str], Inbox] = Inbox
    """Creates a consumer group's inbox, which drops duplicate messages."""

    decide: Decide = cancel_durably
    """Decides the undecided transactions that a participant asks the coordinator about."""


ALL_SAFEGUARDS = Safeguards()
