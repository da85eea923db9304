"""The replaceable safeguards of a service, such as its idempotency barrier, inbox and circuit breakers."""

from collections.abc import Callable
from dataclasses import dataclass

from dockyard.db.connection import Connection
from dockyard.execution.barrier import IdempotencyBarrier
from dockyard.execution.postgres_barrier import PostgresBarrier
from dockyard.messaging.inbox import Inbox
from dockyard.messaging.relay import OutboxRelay
from dockyard.participant.termination import DecisionPolicy, cancel_durably
from dockyard.resilience.admission import AdmissionController
from dockyard.resilience.call_policy import CONCURRENT_CALLS_MAX, CallPolicy
from dockyard.resilience.circuit_breaker import BreakerConfig, CircuitBreaker
from dockyard.resilience.rate_limiter import RateLimiter
from dockyard.resilience.retry import RetryBudget
from dockyard.runtime.clock import Clock


@dataclass(frozen=True, slots=True)
class SafeguardFactories:
    """The implementations of a service's safeguards.

    The framework has only the defaults, and no setting selects others. An experiment can pass its own null objects, to
    show what goes wrong without a safeguard.
    """

    barrier: Callable[[Connection], IdempotencyBarrier] = PostgresBarrier
    """Creates the store that detects duplicate commands (the idempotency barrier) for a database transaction."""

    inbox: Callable[[Connection, str], Inbox] = Inbox
    """Creates a consumer group's inbox, which drops duplicate messages."""

    relay: type[OutboxRelay] = OutboxRelay
    """Creates the task that publishes the events in the outbox."""

    admission: type[AdmissionController] = AdmissionController
    """Creates the controller that applies backpressure and the concurrency limit."""

    rate_limiter: RateLimiter | None = None
    """Replaces the rate limiter that the service would build from its settings."""

    decide: DecisionPolicy = cancel_durably
    """Decides, in the coordinator, the undecided transactions that a participant asks about. The default cancels."""

    breaker: Callable[[str, BreakerConfig | None, Clock], CircuitBreaker] = CircuitBreaker
    """Creates the circuit breaker for a dependency."""

    retry_budget: Callable[[Clock], RetryBudget] = RetryBudget
    """Creates the retry budget for a dependency."""

    def call_policy(
        self, peer: str, clock: Clock, config: BreakerConfig | None = None, calls_max: int = CONCURRENT_CALLS_MAX
    ) -> CallPolicy:
        """Create the resilience policy for calls to one dependency, with a new circuit breaker and retry budget.

        `peer` names the dependency, `config` tunes the breaker, and `calls_max` limits the concurrent calls.
        """
        breaker, budget = self.breaker(peer, config, clock), self.retry_budget(clock)
        return CallPolicy(peer, clock, breaker=breaker, budget=budget, calls_max=calls_max)


ALL_SAFEGUARDS = SafeguardFactories()
