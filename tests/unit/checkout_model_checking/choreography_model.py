"""Model of the choreographed checkout, with the services' production rules, outboxes, streams and consumers.

The relay moves an event from a service's outbox to a stream at any time. Each service consumes each stream in order, at
its own pace. The effect, the inbox record and the resulting event commit in one transaction. The payment service is the
exception: it calls its provider later, in any order, and only then publishes the result.
`pending_charge_model.py` covers a charge that waits for the customer.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from typing import NamedTuple

from dockyard import ExecutionMode
from dockyard.choreography import ChoreographyStep
from dockyard.idempotency.barrier import Operation
from shop.checkout_steps import CHOREOGRAPHED_CHECKOUT as CHECKOUT
from shop.checkout_steps import STEPS
from tests.unit.checkout_model_checking import order_state_transitions
from tests.unit.checkout_model_checking.invariants import find_violation
from tests.unit.checkout_model_checking.order_state_transitions import OrderState
from tests.unit.checkout_model_checking.participant_model import (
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
    rules = [ModelRule(on, name, Operation.DO, step.completed.__name__, step.rejected.__name__, pending)]
    for event in CHECKOUT.compensation_triggers(step):
        rules.append(ModelRule(event.__name__, f"compensate {name}", Operation.UNDO, step.compensated.__name__))
    return ServiceRules(step.action.participant, {rule.on: rule for rule in rules})


ORDER_RULES = [
    ModelRule(STEPS[-1].completed.__name__, "confirm-order"),
    *(ModelRule(event.__name__, "reject-order") for event in (STEPS[0].rejected, STEPS[0].compensated)),
]
RULE_SETS = (
    ServiceRules("order", {rule.on: rule for rule in ORDER_RULES}),
    *map(_participant_rules, STEPS),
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
    """

    cancels: int = 0
    deadlines: int = 0
    republishes: int = 0
    redeliveries: int = 0


class ChoreographyModelState(NamedTuple):
    """One state of the choreography model: the order, participants, outboxes, streams and consumer offsets.

    `deferred` contains the events that the payment service has consumed but not yet processed.
    """

    order: OrderState
    participants: tuple[ParticipantState, ...]
    outboxes: tuple[tuple[str, ...], ...]
    streams: tuple[tuple[str, ...], ...]
    offsets: tuple[tuple[int, ...], ...]
    deferred: frozenset[str]
    budget: ChoreographyFaultBudget


@dataclass
class ChoreographyModel:
    """A model of one choreographed checkout for the model checker.

    `behaviour` applies to all participants, except that only the payment service calls a provider.
    """

    budget: ChoreographyFaultBudget
    behaviour: ParticipantBehaviour = field(default_factory=ParticipantBehaviour)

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
            budget=self.budget,
        )

    def successors(self, node: ChoreographyModelState) -> Iterator[tuple[str, ChoreographyModelState]]:
        for service, rule_set in enumerate(RULE_SETS):
            yield from _relay_steps(node, service, rule_set)
            for number in STREAMS:
                yield from self._consume(node, service, rule_set, number)
        for name in sorted(node.deferred):
            settled = node._replace(deferred=node.deferred - {name})
            yield from self._apply_rule(settled, PAYMENT, RULE_SETS[PAYMENT].rules[name], node_if_no_response=node)
        yield from self._aborts(node)

    def _consume(
        self, node: ChoreographyModelState, service: int, rule_set: ServiceRules, number: int
    ) -> Iterator[tuple[str, ChoreographyModelState]]:
        """Yield the model states after a service consumes the next event of a stream, or an earlier one again."""
        index, stream = node.offsets[number][service], node.streams[number]
        if index < len(stream):
            offsets = _replace_item(node.offsets, number, _replace_item(node.offsets[number], service, index + 1))
            yield from self._handle(_trim_streams(node._replace(offsets=offsets)), service, rule_set, stream[index])
        if node.budget.redeliveries:
            redelivered = node._replace(budget=node.budget._replace(redeliveries=node.budget.redeliveries - 1))
            for event in sorted({event for event in stream[:index] if event in rule_set.rules}):
                yield from self._handle(redelivered, service, rule_set, event)

    def _handle(
        self, node: ChoreographyModelState, service: int, rule_set: ServiceRules, event: str
    ) -> Iterator[tuple[str, ChoreographyModelState]]:
        if event not in rule_set.rules:
            yield f"{rule_set.service} ignores {event}", node
        elif service == PAYMENT:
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
            yield label, node._replace(order=order_state_transitions.handle_command(node.order, rule.effect)[0])
            return
        behaviour = (
            self.behaviour
            if service == PAYMENT
            else ParticipantBehaviour(barrier=self.behaviour.barrier, suspends=self.behaviour.suspends)
        )
        for participant, result in deliver(
            node.participants[service - 1], rule.operation, ExecutionMode.IMMEDIATE, behaviour
        ):
            before = node_if_no_response if result == NO_RESPONSE and node_if_no_response else node
            updated = before._replace(participants=_replace_item(before.participants, service - 1, participant))
            assert result != REJECTED or rule.on_rejection, f"{rule.effect} was rejected, but has no rejection event"
            event = rule.on_rejection if result == REJECTED else rule.then
            yield f"{label}: {result}", updated if result == NO_RESPONSE else _add_to_outbox(updated, service, event)

    def _aborts(self, node: ChoreographyModelState) -> Iterator[tuple[str, ChoreographyModelState]]:
        """Yield the model states after a cancellation, an expired deadline or an operator aborts a pending checkout."""
        order, budget = node.order, node.budget
        if order.is_decided:
            return
        is_aborted = bool(order.abort_code or order.cancel_requested)
        if budget.cancels and not order.cancel_requested:
            spent = budget._replace(cancels=budget.cancels - 1)
            aborted = node._replace(order=order_state_transitions.request_cancel(order), budget=spent)
            yield "the customer cancels", _add_to_outbox(aborted, ORDER, ABORTED)
        if budget.deadlines and not is_aborted:
            spent = budget._replace(deadlines=budget.deadlines - 1)
            aborted = node._replace(order=order_state_transitions.abort(order), budget=spent)
            yield "the deadline expires", _add_to_outbox(aborted, ORDER, ABORTED)
        if budget.republishes and is_aborted:
            spent = budget._replace(republishes=budget.republishes - 1)
            yield "an operator republishes the abort", _add_to_outbox(node._replace(budget=spent), ORDER, ABORTED)

    def find_violation(self, node: ChoreographyModelState) -> str:
        return self._find_violation(node.order, node.participants)

    def outcome(self, node: ChoreographyModelState) -> str:
        """Return the order's status if it is decided and every event is processed, or else an empty string."""
        is_idle = not any(node.outboxes) and not node.deferred
        all_read = all(
            set(offsets) == {len(stream)} for offsets, stream in zip(node.offsets, node.streams, strict=True)
        )
        return node.order.status.value if is_idle and all_read and node.order.is_decided else ""

    def describe(self, node: ChoreographyModelState) -> str:
        statuses = ", ".join(
            f"{RULE_SETS[index].service} {participant.status or 'nothing'}"
            for index, participant in zip(PARTICIPANTS, node.participants, strict=True)
        )
        return f"order {node.order.status}; {statuses}; streams {node.streams}; outboxes {node.outboxes}"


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


def _add_to_outbox(node: ChoreographyModelState, service: int, event: str) -> ChoreographyModelState:
    if not event:
        return node
    return node._replace(outboxes=_replace_item(node.outboxes, service, (*node.outboxes[service], event)))


def _trim_streams(node: ChoreographyModelState) -> ChoreographyModelState:
    """Return a model state with offsets advanced past irrelevant events, and fully consumed events dropped.

    This reduces the number of states. Events are retained while the budget allows a redelivery.
    """
    offsets = [list(row) for row in node.offsets]
    streams = list(node.streams)
    for number, stream in enumerate(streams):
        for service, rule_set in enumerate(RULE_SETS):
            while offsets[number][service] < len(stream) and stream[offsets[number][service]] not in rule_set.rules:
                offsets[number][service] += 1
        if not node.budget.redeliveries:
            consumed = min(offsets[number])
            streams[number] = stream[consumed:]
            offsets[number] = [index - consumed for index in offsets[number]]
    return node._replace(streams=tuple(streams), offsets=tuple(tuple(row) for row in offsets))


def _replace_item(items: tuple, index: int, item: object) -> tuple:  # type: ignore[type-arg]  # any item type
    return (*items[:index], item, *items[index + 1 :])
