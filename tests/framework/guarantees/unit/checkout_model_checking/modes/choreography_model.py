"""Model of the choreographed checkout, with the services' production rules, outboxes, streams and consumers.

The relay moves an event from a service's outbox to a stream at any time. Each service consumes each stream in order, at
its own pace. The effect, the inbox record and the resulting event commit in one transaction. The payment service is the
exception: it calls its provider later, in any order, and only then publishes the result.

A *forward trigger* is the event that starts a step. The model has no clock, so a participant may skip one as expired at
any attempt, even before the deadline. An event that fails goes to the participant's retry queue, and later events wait
behind it. A forward trigger there may become a dead letter, which no operator retries. An event that compensates the
step removes the forward trigger from the queue, and waits behind any other event.

`pending_charge_model.py` covers a charge that waits for the customer.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import cache, lru_cache
from typing import NamedTuple

from dockyard import ExecutionMode
from dockyard.choreography import ChoreographyStep
from dockyard.idempotency.barrier import Operation
from shop.choreography import CHOREOGRAPHED_CHECKOUT as CHECKOUT
from tests.framework.guarantees.unit.checkout_model_checking import order_state_transitions
from tests.framework.guarantees.unit.checkout_model_checking.invariants import find_violation
from tests.framework.guarantees.unit.checkout_model_checking.order_state_transitions import (
    OrderState,
)
from tests.framework.guarantees.unit.checkout_model_checking.participant_model import (
    NO_RESPONSE,
    REJECTED,
    ParticipantBehaviour,
    ParticipantState,
    deliver,
)


class ModelRule(NamedTuple):
    """A production rule, reduced to the names that the model's states contain. An empty name means no event."""

    on: str
    effect: str
    operation: Operation = Operation.DO
    then: str = ""
    on_rejection: str = ""
    on_pending: str = ""


class ServiceRules(NamedTuple):
    service: str
    rules: Mapping[str, ModelRule]


def _participant_rules(step: ChoreographyStep) -> ServiceRules:
    name, on = step.action.name, CHECKOUT.action_trigger(step).__name__
    pending = step.pending.__name__ if step.pending else ""
    rules = [
        ModelRule(on, name, Operation.DO, step.completed.__name__, step.rejected.__name__, pending)
    ]
    for event in CHECKOUT.compensation_triggers(step):
        rules.append(
            ModelRule(
                event.__name__, f"compensate {name}", Operation.UNDO, step.compensated.__name__
            )
        )
    return ServiceRules(step.action.participant, {rule.on: rule for rule in rules})


ORDER_RULES = [
    ModelRule(CHECKOUT.steps[-1].completed.__name__, "confirm-order"),
    *(
        ModelRule(event.__name__, "reject-order")
        for event in (CHECKOUT.steps[0].rejected, CHECKOUT.steps[0].compensated)
    ),
]
RULE_SETS = (
    ServiceRules("order", {rule.on: rule for rule in ORDER_RULES}),
    *map(_participant_rules, CHECKOUT.steps),
)
ORDER, PAYMENT = 0, [rule_set.service for rule_set in RULE_SETS].index("payment")
PARTICIPANTS = range(1, len(RULE_SETS))
PLACED, ABORTED = CHECKOUT.started.__name__, CHECKOUT.aborted.__name__
# Each service has one stream for its checkout events. A further one lets an abort overtake the first event.
ORDERS_STREAM = len(RULE_SETS)
STREAMS = range(len(RULE_SETS) + 1)


class ChoreographyFaultBudget(NamedTuple):
    """A model checker's budget of how often each disruption may still occur in a choreographed checkout.

    Attributes:
        cancels: The customer cancels the order.
        deadlines: The checkout deadline expires.
        republishes: An operator republishes the abort event.
        redeliveries: A service consumes an event again, after its inbox record was purged.
        skips: A participant skips an expired forward trigger, and publishes nothing.
        failures: A participant fails to handle an event, and queues it for retries.
    """

    cancels: int = 0
    deadlines: int = 0
    republishes: int = 0
    redeliveries: int = 0
    skips: int = 0
    failures: int = 0


class ModelRetryQueue(NamedTuple):
    """A service's failed event, and the events that wait behind it. The first may have become a dead letter."""

    events: tuple[str, ...] = ()
    has_dead_letter: bool = False


class ChoreographyModelState(NamedTuple):
    """One state of the choreography model: the order, participants, outboxes, streams and consumer offsets.

    `deferred` contains the events that the payment service has consumed but not yet processed. Their calls may be in
    doubt, so they are neither skipped nor replaced.
    """

    order: OrderState
    participants: tuple[ParticipantState, ...]
    outboxes: tuple[tuple[str, ...], ...]
    streams: tuple[tuple[str, ...], ...]
    offsets: tuple[tuple[int, ...], ...]
    deferred: frozenset[str]
    queues: tuple[ModelRetryQueue, ...]
    budget: ChoreographyFaultBudget


@dataclass
class ChoreographyModel:
    """A model of one choreographed checkout for the model checker.

    `behaviour` applies to all participants, except that only the payment service calls a provider.
    `keeps_failed_trigger` injects a bug: it names a service whose compensation waits behind its forward trigger.
    """

    budget: ChoreographyFaultBudget
    behaviour: ParticipantBehaviour = field(default_factory=ParticipantBehaviour)
    keeps_failed_trigger: str = ""

    def __post_init__(self) -> None:
        self._find_violation = lru_cache(maxsize=None)(find_violation)

    def initial_state(self) -> ChoreographyModelState:
        empty: tuple[str, ...] = ()
        return ChoreographyModelState(
            order=order_state_transitions.PLACED,
            participants=(ParticipantState(),) * len(PARTICIPANTS),
            outboxes=((PLACED,), *[empty] * len(PARTICIPANTS)),
            streams=(empty,) * len(STREAMS),
            offsets=((0,) * len(RULE_SETS),) * len(STREAMS),
            deferred=frozenset(),
            queues=(ModelRetryQueue(),) * len(RULE_SETS),
            budget=self.budget,
        )

    def successors(
        self, node: ChoreographyModelState
    ) -> Iterator[tuple[str, ChoreographyModelState]]:
        for service, rule_set in enumerate(RULE_SETS):
            yield from _relay_steps(node, service, rule_set)
            for number in STREAMS:
                yield from self._consume(node, service, rule_set, number)
            yield from self._retry(node, service, rule_set)

        for name in sorted(node.deferred):
            settled = node._replace(deferred=node.deferred - {name})
            yield from self._apply_rule(
                settled, PAYMENT, RULE_SETS[PAYMENT].rules[name], node_if_no_response=node
            )

        yield from self._aborts(node)

    def _consume(
        self, node: ChoreographyModelState, service: int, rule_set: ServiceRules, number: int
    ) -> Iterator[tuple[str, ChoreographyModelState]]:
        """Yield the model states after a service consumes the next event of a stream, or an earlier one again."""
        index, stream = node.offsets[number][service], node.streams[number]
        if index < len(stream):
            offsets = _replace_item(
                node.offsets, number, _replace_item(node.offsets[number], service, index + 1)
            )
            yield from self._handle(
                _trim_streams(node._replace(offsets=offsets)), service, rule_set, stream[index]
            )
        if node.budget.redeliveries:
            redelivered = node._replace(
                budget=node.budget._replace(redeliveries=node.budget.redeliveries - 1)
            )
            for event in sorted({event for event in stream[:index] if event in rule_set.rules}):
                yield from self._handle(redelivered, service, rule_set, event)

    def _handle(
        self, node: ChoreographyModelState, service: int, rule_set: ServiceRules, event: str
    ) -> Iterator[tuple[str, ChoreographyModelState]]:
        """Yield the model states after a service handles an event from a stream, or queues it."""
        if event not in rule_set.rules:
            yield f"{rule_set.service} ignores {event}", node
            return

        is_compensation = rule_set.rules[event].operation is Operation.UNDO
        if is_compensation and rule_set.service != self.keeps_failed_trigger:
            node = _remove_forward_trigger(node, service)

        queue = node.queues[service]
        if queue.events:
            longer = queue._replace(events=(*queue.events, event))
            yield (
                f"{rule_set.service} queues {event} behind {queue.events[-1]}",
                _with_queue(node, service, longer),
            )
            return

        yield from self._attempt(node, service, rule_set, event)
        if node.budget.failures and service != ORDER:
            failed = node._replace(budget=node.budget._replace(failures=node.budget.failures - 1))
            yield (
                f"{rule_set.service} fails on {event}",
                _with_queue(failed, service, ModelRetryQueue((event,))),
            )

    def _retry(
        self, node: ChoreographyModelState, service: int, rule_set: ServiceRules
    ) -> Iterator[tuple[str, ChoreographyModelState]]:
        """Yield the model states after a service's first queued event is handled, or becomes a dead letter."""
        queue = node.queues[service]
        if not queue.events or queue.has_dead_letter:
            return

        event = queue.events[0]
        dequeued = _with_queue(node, service, ModelRetryQueue(queue.events[1:]))
        yield from self._attempt(dequeued, service, rule_set, event)

        # A compensation that never succeeds needs an operator, so in this model it can always be retried.
        if _is_forward_trigger(service, event):
            dead = queue._replace(has_dead_letter=True)
            yield (
                f"{rule_set.service} makes a dead letter of {event}",
                _with_queue(node, service, dead),
            )

    def _attempt(
        self, node: ChoreographyModelState, service: int, rule_set: ServiceRules, event: str
    ) -> Iterator[tuple[str, ChoreographyModelState]]:
        """Yield the model states after a service reacts to an event, or skips it as expired."""
        if node.budget.skips and _is_forward_trigger(service, event):
            spent = node.budget._replace(skips=node.budget.skips - 1)
            yield f"{rule_set.service} skips {event}", node._replace(budget=spent)

        if service == PAYMENT:
            yield f"payment receives {event}", node._replace(deferred=node.deferred | {event})
        else:
            yield from self._apply_rule(node, service, rule_set.rules[event])

    def _apply_rule(
        self,
        node: ChoreographyModelState,
        service: int,
        rule: ModelRule,
        node_if_no_response: ChoreographyModelState | None = None,
    ) -> Iterator[tuple[str, ChoreographyModelState]]:
        label = f"{RULE_SETS[service].service} runs {rule.effect} on {rule.on}"
        if service == ORDER:
            yield (
                label,
                node._replace(
                    order=order_state_transitions.handle_command(node.order, rule.effect)[0]
                ),
            )
            return
        behaviour = (
            self.behaviour
            if service == PAYMENT
            else ParticipantBehaviour(
                barrier=self.behaviour.barrier, suspends=self.behaviour.suspends
            )
        )
        for participant, result in deliver(
            node.participants[service - 1], rule.operation, ExecutionMode.IMMEDIATE, behaviour
        ):
            before = node_if_no_response if result == NO_RESPONSE and node_if_no_response else node
            updated = before._replace(
                participants=_replace_item(before.participants, service - 1, participant)
            )
            assert result != REJECTED or rule.on_rejection, (
                f"{rule.effect} was rejected, but has no rejection event"
            )
            event = rule.on_rejection if result == REJECTED else rule.then
            yield (
                f"{label}: {result}",
                updated if result == NO_RESPONSE else _add_to_outbox(updated, service, event),
            )

    def _aborts(self, node: ChoreographyModelState) -> Iterator[tuple[str, ChoreographyModelState]]:
        """Yield the model states after a cancellation, an expired deadline or an operator aborts a pending checkout."""
        order, budget = node.order, node.budget
        if order.is_decided:
            return
        is_aborted = bool(order.abort_code or order.cancel_requested)
        if budget.cancels and not order.cancel_requested:
            spent = budget._replace(cancels=budget.cancels - 1)
            aborted = node._replace(
                order=order_state_transitions.request_cancel(order), budget=spent
            )
            yield "the customer cancels", _add_to_outbox(aborted, ORDER, ABORTED)
        if budget.deadlines and not is_aborted:
            spent = budget._replace(deadlines=budget.deadlines - 1)
            aborted = node._replace(order=order_state_transitions.abort(order), budget=spent)
            yield "the deadline expires", _add_to_outbox(aborted, ORDER, ABORTED)
        if budget.republishes and is_aborted:
            spent = budget._replace(republishes=budget.republishes - 1)
            yield (
                "an operator republishes the abort",
                _add_to_outbox(node._replace(budget=spent), ORDER, ABORTED),
            )

    def find_violation(self, node: ChoreographyModelState) -> str:
        return self._find_violation(node.order, node.participants)

    def outcome(self, node: ChoreographyModelState) -> str:
        """Return the order's status if it is decided and every event is processed, or else an empty string."""
        if not node.order.is_decided or any(
            _has_queued_work(node, service) for service in PARTICIPANTS
        ):
            return ""

        is_idle = not any(node.outboxes) and not node.deferred
        all_read = all(
            set(offsets) == {len(stream)}
            for offsets, stream in zip(node.offsets, node.streams, strict=True)
        )
        return node.order.status.value if is_idle and all_read else ""

    def describe(self, node: ChoreographyModelState) -> str:
        statuses = ", ".join(
            f"{RULE_SETS[index].service} {participant.status or 'nothing'}"
            for index, participant in zip(PARTICIPANTS, node.participants, strict=True)
        )
        queues = [queue.events for queue in node.queues]
        events = f"streams {node.streams}; outboxes {node.outboxes}; retry queues {queues}"
        return f"order {node.order.status}; {statuses}; {events}"


def _is_forward_trigger(service: int, event: str) -> bool:
    return service != ORDER and RULE_SETS[service].rules[event].operation is Operation.DO


def _with_queue(
    node: ChoreographyModelState, service: int, queue: ModelRetryQueue
) -> ChoreographyModelState:
    return node._replace(queues=_replace_item(node.queues, service, queue))


def _remove_forward_trigger(node: ChoreographyModelState, service: int) -> ChoreographyModelState:
    """Return a model state without a service's queued forward trigger, even if that is a dead letter."""
    others = tuple(
        event for event in node.queues[service].events if not _is_forward_trigger(service, event)
    )
    return _with_queue(node, service, ModelRetryQueue(others))


def _has_queued_work(node: ChoreographyModelState, service: int) -> bool:
    """Return whether a participant has a queued event that the checkout still needs.

    A forward trigger that arrives after its compensation can fail too. No event follows that would replace it, so its
    dead letter stays. It holds nothing back, and the barrier blocks its action.
    """
    queue = node.queues[service]
    is_compensated = node.participants[service - 1].undo is not None
    waiting = queue.events[1:] if queue.has_dead_letter and is_compensated else queue.events
    return bool(waiting)


def _relay_steps(
    node: ChoreographyModelState, service: int, rule_set: ServiceRules
) -> Iterator[tuple[str, ChoreographyModelState]]:
    """Yield the model state after a service publishes the oldest event in its outbox, if there is one."""
    outbox = node.outboxes[service]
    if outbox:
        index = ORDERS_STREAM if outbox[0] == PLACED else service
        streams = _replace_item(node.streams, index, (*node.streams[index], outbox[0]))
        outboxes = _replace_item(node.outboxes, service, outbox[1:])
        yield (
            f"{rule_set.service} publishes {outbox[0]}",
            _trim_streams(node._replace(streams=streams, outboxes=outboxes)),
        )


def _add_to_outbox(
    node: ChoreographyModelState, service: int, event: str
) -> ChoreographyModelState:
    if not event:
        return node
    return node._replace(
        outboxes=_replace_item(node.outboxes, service, (*node.outboxes[service], event))
    )


def _trim_streams(node: ChoreographyModelState) -> ChoreographyModelState:
    """Return a model state with offsets advanced past irrelevant events, and fully consumed events dropped.

    This reduces the number of states. Events are retained while the budget allows a redelivery.
    """
    keeps_events = bool(node.budget.redeliveries)
    trimmed = [
        _trim_stream(*pair, keeps_events) for pair in zip(node.streams, node.offsets, strict=True)
    ]
    streams, offsets = zip(*trimmed, strict=True)
    return node._replace(streams=streams, offsets=offsets)


@cache
def _trim_stream(
    stream: tuple[str, ...], offsets: tuple[int, ...], keeps_events: bool
) -> tuple[tuple[str, ...], tuple[int, ...]]:
    advanced = list(offsets)
    for service, rule_set in enumerate(RULE_SETS):
        while advanced[service] < len(stream) and stream[advanced[service]] not in rule_set.rules:
            advanced[service] += 1

    dropped = 0 if keeps_events else min(advanced)
    return stream[dropped:], tuple(index - dropped for index in advanced)


def _replace_item(items: tuple, index: int, item: object) -> tuple:  # type: ignore[type-arg]  # any item type
    return (*items[:index], item, *items[index + 1 :])
