"""The replacement of a safeguard, such as the barrier or a circuit breaker, by an experiment that does without it."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from dockyard.clock import Clock
from dockyard.resilience.call_policy import MAX_CONCURRENT_CALLS, CallPolicy
from dockyard.resilience.circuit_breaker import BreakerConfig, CircuitBreaker
from dockyard.resilience.retry import RetryBudget


@dataclass(frozen=True, slots=True)
class Safeguards:
    """The implementations of a service's safeguards. No setting replaces one: only the lab's own entry point does.

    Attributes:
        replacements: Null objects, by the class or function that each replaces.
    """

    replacements: Mapping[Any, Any] = field(default_factory=dict)

    def get[T](self, default: T) -> T:
        """Return a safeguard's class or function, or its replacement."""
        implementation: T = self.replacements.get(default, default)
        return implementation

    def call_policy(
        self,
        peer: str,
        clock: Clock,
        config: BreakerConfig | None = None,
        max_calls: int = MAX_CONCURRENT_CALLS,
    ) -> CallPolicy:
        """Create the resilience policy for calls to one dependency, with a new circuit breaker and retry budget.

        `peer` names the dependency, `config` tunes the breaker, and `max_calls` limits the concurrent calls.
        """
        breaker = self.get(CircuitBreaker)(peer, config, clock)
        budget = self.get(RetryBudget)(clock)
        return CallPolicy(peer, clock, breaker=breaker, budget=budget, max_calls=max_calls)


ALL_SAFEGUARDS = Safeguards()
