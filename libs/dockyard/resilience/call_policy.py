"""The policy for calls to one dependency, over HTTP or gRPC: deadline, retries, circuit breaker and bulkhead.

See docs/patterns/README.md and ADR 9.
"""

import math
from collections.abc import AsyncIterator, Awaitable, Callable, Hashable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from typing import Any

from dockyard.clock import Clock, SystemClock
from dockyard.request.metadata import Priority, current_request
from dockyard.request.time_limits import TimeLimit
from dockyard.resilience.bulkhead import Bulkhead
from dockyard.resilience.circuit_breaker import CircuitBreaker
from dockyard.resilience.failure_classification import as_failure
from dockyard.resilience.hedge import RequestHedger
from dockyard.resilience.retry import DEFAULT_BACKOFF, Backoff, RetryBudget, call_with_retries
from dockyard.telemetry import metrics

MAX_CONCURRENT_CALLS = 128
MAX_READ_ATTEMPTS = 3
# An action command without a response after this long is hedged. Most take tens of milliseconds.
COMMAND_HEDGE_DELAY_SECONDS = 1.0


class CallPolicy:
    """The circuit breaker, bulkhead, retry budget and hedging that all of a process's calls to one dependency share.

    `ResilientTransport` applies a policy to HTTP requests, and `GrpcServiceClient` to gRPC calls.

    Args:
        peer: The dependency's name in errors and metrics.
        clock: Defaults to the system clock.
        breaker: Defaults to a circuit breaker with the default thresholds.
        budget: Defaults to a new retry budget.
        max_calls: The bulkhead's limit on concurrent calls.
    """

    def __init__(
        self,
        peer: str,
        clock: Clock | None = None,
        *,
        breaker: CircuitBreaker | None = None,
        budget: RetryBudget | None = None,
        max_calls: int = MAX_CONCURRENT_CALLS,
    ) -> None:
        self.peer = peer
        self.max_calls = max_calls
        self._clock = clock or SystemClock()

        self._breaker = breaker or CircuitBreaker(peer, clock=self._clock)
        self._budget = budget or RetryBudget(self._clock)
        self._failed_calls = metrics.CALLS_FAILED.labels(peer)
        self._bulkhead = Bulkhead(peer, max_calls)

        self._read_hedger = RequestHedger(self._clock, self._budget)
        self._command_hedger = RequestHedger(self._clock, self._budget, COMMAND_HEDGE_DELAY_SECONDS)

    @property
    def seconds_left(self) -> float:
        """The time until the current request's deadline. It is negative after that, and infinite without one."""
        return current_request().deadline - self._clock.monotonic()

    def check_breaker(self) -> None:
        """Raise `UnavailableError` if the circuit breaker is open or its trial call is in flight."""
        self._breaker.check()

    @asynccontextmanager
    async def admit(
        self,
        breaker_key: Hashable,
        limit: TimeLimit,
        pool_timeout_seconds: float | None = None,
    ) -> AsyncIterator[Callable[[], None]]:
        """Hold a slot and the breaker's outcome for a block. Yield a function that reports the start of a response.

        `limit` describes the call's deadline to the breaker, and does not enforce it.
        """
        if current_request().priority is Priority.CRITICAL:
            yield lambda: None
            return

        self._breaker.check_admission(breaker_key)  # Fail fast instead of waiting for a slot first.
        async with self._bulkhead.slot(pool_timeout_seconds):
            with self._breaker.admit(breaker_key, limit) as call:
                yield partial(self._breaker.report_response, call)

    async def call[R](  # noqa: PLR0913  (independent keyword-only options)
        self,
        work: Callable[[], Awaitable[R]],
        *,
        idempotent: bool,
        max_attempts: int,
        timeout_seconds: float,
        breaker_key: Hashable = None,
        hold: AsyncExitStack | None = None,
        pool_timeout_seconds: float | None = None,
        backoff: Backoff = DEFAULT_BACKOFF,
        max_added_delay_seconds: float = math.inf,
    ) -> R:
        """Run a call to a dependency with retries, through the bulkhead and the circuit breaker.

        A critical request bypasses the bulkhead and the breaker. The current request's deadline applies if it is
        earlier than the timeout. See `call_with_retries` for the arguments and errors, and `CircuitBreaker.call` for
        `breaker_key`. Without a key, the attempts of this call count once. Each attempt waits at most
        `pool_timeout_seconds` in the bulkhead.

        With `hold`, the successful attempt keeps its slot until that stack exits, for example after a response's body.
        The breaker then counts the error with which the stack exits, or else a success.
        """
        key = object() if breaker_key is None else breaker_key
        limit = self._describe_deadline(timeout_seconds)

        async def counted_attempt() -> R:
            try:
                async with AsyncExitStack() as admission:
                    permit = self.admit(key, limit, pool_timeout_seconds)
                    report_response = await admission.enter_async_context(permit)

                    result = await work()
                    if hold is not None:
                        report_response()
                        hold.push_async_exit(admission.pop_all())
                return result
            except Exception as error:
                if as_failure(error):
                    self._failed_calls.inc()
                raise

        return await self._retry(
            counted_attempt,
            timeout_seconds,
            idempotent=idempotent,
            max_attempts=max_attempts,
            backoff=backoff,
            max_added_delay_seconds=max_added_delay_seconds,
        )

    async def read[R](
        self,
        work: Callable[[], Awaitable[R]],
        timeout_seconds: float,
        *,
        may_hedge: bool = True,
        backoff: Backoff = DEFAULT_BACKOFF,
    ) -> R:
        """Run a read-only call through the bulkhead and the circuit breaker, with retries, and hedge it if it is slow.

        If the current request is itself a retry, there is one attempt, so that retries do not multiply along a chain.
        """
        max_attempts = MAX_READ_ATTEMPTS if current_request().attempt == 1 else 1
        breaker_key = object()  # All attempts and hedges count once.
        limit = self._describe_deadline(timeout_seconds)

        async def attempt() -> R:
            async with self.admit(breaker_key, limit):
                return await work()

        run = partial(self._read_hedger.run, attempt) if may_hedge else attempt
        return await self._retry(
            run, timeout_seconds, idempotent=True, max_attempts=max_attempts, backoff=backoff
        )

    async def command[R](self, work: Callable[[], Awaitable[R]]) -> R:
        """Send an action command, and send it a second time (hedge it) if it is slow and the retry budget allows.

        Another replica of the peer may respond sooner. This method applies neither the bulkhead nor the circuit
        breaker.
        """
        return await self._command_hedger.run(work)

    def _describe_deadline(self, timeout_seconds: float) -> TimeLimit:
        """Return the limit that ends a call first: its own timeout, or the current request's deadline."""
        if timeout_seconds <= self.seconds_left:
            return TimeLimit.after(timeout_seconds, timeout_seconds)
        return TimeLimit.after(self.seconds_left, current_request().step_timeout_seconds)

    async def _retry[R](
        self, work: Callable[[], Awaitable[R]], timeout_seconds: float, **options: Any
    ) -> R:
        return await call_with_retries(
            work,
            timeout_seconds=min(timeout_seconds, self.seconds_left),
            budget=self._budget,
            clock=self._clock,
            **options,
        )
