"""Entry point that runs a service with safeguards such as its circuit breaker or rate limit disabled.

Usage: `python -m lab.run_without_safeguards NAME[,NAME] PACKAGE`.

Drills and tests use it to show what goes wrong without a safeguard. It is not part of the services' image.
"""

import sys
from collections.abc import Hashable, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from typing import Any

from sqlalchemy import text

from dockyard.clock import Clock
from dockyard.context.safeguards import Safeguards
from dockyard.errors import UnavailableError
from dockyard.idempotency.barrier import BarrierClaimRequest, BarrierVerdict, FirstAttemptVerdict
from dockyard.idempotency.postgres_barrier import PostgresBarrier
from dockyard.messaging.inbox import Inbox
from dockyard.messaging.relay import OutboxRelay
from dockyard.participant.termination import AbortSagas, CoordinatorOutcome, cancel_durably
from dockyard.resilience.admission import AdmissionController
from dockyard.resilience.circuit_breaker import BreakerConfig, CircuitBreaker
from dockyard.resilience.gcra import RateLimitDecision, RateLimitPolicy
from dockyard.resilience.rate_limiter import LocalRateLimiter, open_rate_limiter
from dockyard.resilience.retry import RetryBudget
from dockyard.service import serve

DROP_NEW_EVENTS = text("DELETE FROM dockyard.outbox WHERE number IS NULL RETURNING event_id")


class NullBarrier(PostgresBarrier):
    """A disabled idempotency check (barrier) that treats every saga command as new, so duplicates run again."""

    async def claim(self, requests: Sequence[BarrierClaimRequest]) -> Sequence[BarrierVerdict]:
        return [FirstAttemptVerdict() for _ in requests]


class NullInbox(Inbox):
    """A disabled message deduplicator (inbox) that treats every message as new, so duplicates are applied again."""

    async def load_offsets(self, streams: Sequence[str]) -> dict[str, int]:
        return dict.fromkeys(streams, 0)

    async def has_offsets(self, expected: Mapping[str, int]) -> bool:
        return True

    async def advance(
        self, offsets: Mapping[str, int], expected: Mapping[str, int], *, runs_handler: bool = False
    ) -> bool:
        stored = await self._select_offsets(list(offsets))
        later = {
            stream: offsets[stream] for stream, number in stored.items() if number < offsets[stream]
        }
        await super().advance(later, stored, runs_handler=runs_handler)
        return True


class PublishOnceRelay(OutboxRelay):
    """A relay that drops new events while the broker is down, as a service that publishes after its commit does."""

    async def step(self) -> int:
        try:
            await self._broker.describe_streams(self._streams.groups_by_stream)
        except UnavailableError:
            await self._database.execute_write(DROP_NEW_EVENTS, {})
            raise
        return await super().step()


class NullBreaker(CircuitBreaker):
    """A circuit breaker that never opens."""

    def __init__(
        self, peer: str, config: BreakerConfig | None = None, clock: Clock | None = None
    ) -> None:
        super().__init__(peer, BreakerConfig(min_calls=sys.maxsize), clock)


class UnlimitedRetryBudget(RetryBudget):
    """A retry budget that allows every retry."""

    def try_withdraw(self) -> bool:
        return True


class NullAdmissionController(AdmissionController):
    """An admission controller that admits every request immediately."""

    def check(self) -> None:
        pass

    async def acquire(self, key: Hashable, is_replay: object = None) -> None:
        pass


class NullRateLimiter:
    """A rate limiter that allows every request."""

    async def acquire(self, policy: RateLimitPolicy, client: str) -> RateLimitDecision:
        return RateLimitDecision(policy, ahead_us=0)

    async def release(self, policy: RateLimitPolicy, client: str) -> None:
        """Do nothing, because no request has used quota."""


async def cancel_without_logging(
    abort: AbortSagas, transaction_ids: Sequence[str]
) -> Mapping[str, CoordinatorOutcome]:
    """Report every distributed transaction in `transaction_ids` as cancelled, without recording that decision.

    This deliberately unsafe replacement for the decision log lets the coordinator confirm a transaction that a
    participant has cancelled.
    """
    return dict.fromkeys(transaction_ids, CoordinatorOutcome.CANCEL)


# For each safeguard's name, the replacements that disable it.
NULL_OBJECTS: Mapping[str, Mapping[Any, Any]] = {
    "barrier": {PostgresBarrier: NullBarrier},
    "inbox": {Inbox: NullInbox},
    "outbox": {OutboxRelay: PublishOnceRelay},
    "concurrency-limit": {AdmissionController: NullAdmissionController},
    "rate-limit": {
        LocalRateLimiter: lambda _: NullRateLimiter(),
        open_rate_limiter: lambda *_: nullcontext(NullRateLimiter()),
    },
    "decision-log": {cancel_durably: cancel_without_logging},
    "breaker": {CircuitBreaker: NullBreaker},
    "retry-budget": {RetryBudget: UnlimitedRetryBudget},
}


def main(names: str, service: str) -> int:
    """Run a service with the safeguards in `names`, such as its circuit breaker, disabled. Return its exit code."""
    process = serve.load_definition(service)
    replacements = {
        default: null for name in names.split(",") for default, null in NULL_OBJECTS[name].items()
    }
    build = partial(process.build, safeguards=Safeguards(replacements))  # type: ignore[call-arg]

    print(f"{service} runs without these safeguards: {names}", file=sys.stderr)
    return serve.main(replace(process, build=build), [])


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
