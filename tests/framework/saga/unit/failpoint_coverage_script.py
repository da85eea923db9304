"""A script that runs saga scenarios with each injected crash point (failpoint), and prints those that were hit.

Each run is a forked process, because a failpoint kills its process with SIGKILL.
"""

import asyncio
import os
from datetime import timedelta
from typing import Any

from dockyard.errors import InDoubtError, PendingError
from dockyard.process import failpoints
from dockyard.saga.coordinator.scheduler import SagaScheduler
from dockyard.saga.declaration.definition import Activity, SagaPlan
from dockyard.saga.log.entries import Started
from dockyard.saga.log.interface import ENDED, PARKED, LogAppendRequest, LogRecord, SagaInstance
from dockyard.saga.log.writer import saga_failpoints
from dockyard.saga.steps.invoker import ActivityAttempt, StepInvoker
from tests.framework.guarantees.simulation.fake_participant import (
    DeliverCommandCallback,
    FakeParticipant,
    advance_time,
)
from tests.framework.saga.unit.step_builders import pivot, retriable, step
from tests.support.fakes.lease_store import single_member_cluster
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.saga_log import MemorySagaLog

CHECKOUT = SagaPlan(
    "checkout", (step("deduct"), step("charge"), pivot("confirm"), retriable("notify"))
)
SCENARIOS = ("completes", "rejected", "out-of-attempts", "parked", "taken-over", "pending")
_SECONDS_LEFT = iter((1, 0))


async def _network(_: Activity, attempt: ActivityAttempt, deliver: DeliverCommandCallback) -> Any:
    if (
        attempt.saga_id == "out-of-attempts"
        and attempt.step == "charge"
        and attempt.operation == "do"
    ):
        raise InDoubtError("internal error")
    if attempt.saga_id == "parked" and attempt.step == "notify":
        raise InDoubtError("internal error")
    if attempt.saga_id == "pending" and attempt.step == "charge" and attempt.operation == "do":
        raise PendingError("the bank decides later", timeout=timedelta(seconds=next(_SECONDS_LEFT)))
    return await deliver()


async def _run_scenario(scenario: str) -> None:
    clock = ManualClock()
    log = MemorySagaLog(clock)
    membership = single_member_cluster(clock)
    shop = FakeParticipant(_network, frozenset({("rejected", "confirm")}))
    scheduler = SagaScheduler(
        [CHECKOUT], StepInvoker({"shop": shop}, clock), log, membership, clock
    )
    instance = SagaInstance(scenario, "checkout", 1, {}, "", clock.now())
    async with asyncio.TaskGroup() as group:
        running = group.create_task(scheduler.run())
        log.start([instance])
        if scenario == "taken-over":
            await log.write([LogAppendRequest(scenario, [LogRecord(1, clock.now(), Started())])])
        await advance_time(clock, 5)
        running.cancel()
    assert log.statuses() <= {ENDED, PARKED}, f"scenario {scenario} left an unfinished saga"


def _is_killed_at(failpoint_name: str, scenario: str) -> bool:
    child = os.fork()
    if child == 0:
        failpoints.arm(failpoint_name)
        asyncio.run(_run_scenario(scenario))
        os._exit(0)
    _, status = os.waitpid(child, 0)
    assert os.WIFSIGNALED(status) or os.WEXITSTATUS(status) == 0, (
        f"scenario {scenario} failed without a failpoint"
    )
    return os.WIFSIGNALED(status)


def main() -> None:
    for failpoint_name in saga_failpoints(CHECKOUT):
        if any(_is_killed_at(failpoint_name, scenario) for scenario in SCENARIOS):
            print(failpoint_name)


if __name__ == "__main__":
    main()
