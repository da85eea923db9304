"""Entry point that runs the order service without backoff, compensation, parking, recovery or a read model.

These have no null objects in `lab.run_without_safeguards`, so this module patches them.
"""

import sys
from typing import Any

import pytest

from dockyard.eventsourcing.projection import Projection
from dockyard.jobs.retry_rule import RetryPolicy
from dockyard.saga import state_machine
from dockyard.saga.coordinator.scheduler import SagaScheduler
from dockyard.saga.declaration.definition import RemoteActivity
from dockyard.saga.log.entries import Ended, Parked
from dockyard.service import serve

needs_undo, compensate_or_park = state_machine._needs_undo, state_machine._compensate_or_park


def undo_only_local_steps(saga: Any, step: Any, state: Any) -> bool:
    return needs_undo(saga, step, state) and not isinstance(step.do, RemoteActivity)


def give_up_instead_of_parking(step: Any, state: Any) -> Any:
    entry = compensate_or_park(step, state)
    return Ended(state_machine.COMPLETED) if isinstance(entry, Parked) else entry


async def ignore_events(*_: object) -> None:
    pass


if __name__ == "__main__":
    patch = pytest.MonkeyPatch()
    patch.setattr(RetryPolicy, "delay_seconds", lambda *_: 0)
    patch.setattr(state_machine, "_needs_undo", undo_only_local_steps)
    patch.setattr(state_machine, "_compensate_or_park", give_up_instead_of_parking)
    patch.setattr(SagaScheduler, "_is_alive", lambda _, token: token != 0)  # No saga is taken over.
    patch.setattr(Projection, "_apply", ignore_events)
    sys.exit(serve.main(serve.load_definition(sys.argv[1]), []))
