"""Consumer of checkout events that starts charges and refunds in the choreographed checkout.

The result event is published by the database transaction that records the payment provider's response, or by the
consumer's own transaction if no call to the provider is needed.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from dockyard.choreography.event_handler import CommandBuilders, build_commands
from dockyard.choreography.event_mapping import RuleMatch, match_rules, should_handle
from dockyard.choreography.key_ordered_batches import split_by_key
from dockyard.choreography.rules import ChoreographyRule, ServiceRules
from dockyard.errors import DockyardError, RejectedError
from dockyard.messaging.event_envelopes import DeliveredEvent
from dockyard.messaging.redelivery import AfterCommit
from dockyard.participant.barrier import BarrierKey
from dockyard.participant.unit_of_work import UnitOfWorkFactory
from dockyard.runtime.clock import Clock
from payment.commands import BeginCommand, build_charge_command, build_refund_command
from payment.domain import new_payment
from payment.handlers import NeedsProviderCallOutcome, PaymentCommandResult, begin
from payment.payment_worker import QueuedPayment
from payment.ports import UnitOfWork
from shop.money import Money

RULES = ServiceRules(
    "payment",
    (
        ChoreographyRule(
            on="StockDeducted",
            effect="charge",
            then="PaymentCharged",
            on_rejection="PaymentRejected",
            redacted_fields=("card",),
        ),
        ChoreographyRule(on="ShipmentRejected", effect="refund", then="PaymentRefunded"),
        ChoreographyRule(on="ShipmentCancelled", effect="refund", then="PaymentRefunded"),
    ),
)


def create_command_builders(clock: Clock) -> CommandBuilders[BeginCommand]:
    """Return the functions that build a charge or refund command from a checkout event, by effect name."""

    def charge(rule_match: RuleMatch) -> BeginCommand:
        checkout = rule_match.event.checkout
        amount = Money(checkout.total.minor_units, checkout.total.currency)
        payment = new_payment(
            rule_match.order_id, checkout.customer_id, amount, checkout.card, clock.now(), publish_result=True
        )
        return build_charge_command(payment)

    def refund(rule_match: RuleMatch) -> BeginCommand:
        return build_refund_command(rule_match.order_id, publish_result=True)

    return {"charge": charge, "refund": refund}


class CheckoutEventHandler:
    """Event handler that starts the charges and refunds that checkout events require.

    The payments are queued after the commit, and background workers then call the payment provider.
    """

    group = "payment-checkouts"

    def __init__(
        self,
        units: UnitOfWorkFactory[Any],
        command_builders: CommandBuilders[BeginCommand],
        enqueue: Callable[[Sequence[QueuedPayment]], None],
        wake_relay: Callable[[], None],
    ) -> None:
        self.should_handle = partial(should_handle, RULES)
        self._units = units
        self._enqueue = enqueue
        self._wake_relay = wake_relay
        self._command_builders = command_builders

    async def apply(self, connection: Any, deliveries: Sequence[DeliveredEvent]) -> AfterCommit:
        """Record the charges and refunds that a batch of checkout events requires, and return an after-commit callback.

        The callback queues the payments for the workers that call the payment provider, and wakes the outbox relay.

        Raises:
            CompensationRejectedError: If a refund is rejected.
            DecodeError: If an event is malformed.
        """
        unit = self._units.from_connection(connection)
        pending = [
            payment
            for sub_batch in split_by_key(deliveries)
            for payment in await self._begin_payments(unit, match_rules(RULES, sub_batch))
        ]
        return partial(self._after_commit, pending)

    def _after_commit(self, pending: Sequence[QueuedPayment]) -> None:
        self._enqueue(pending)
        self._wake_relay()

    async def _begin_payments(self, unit: UnitOfWork, matches: Sequence[RuleMatch]) -> list[QueuedPayment]:
        """Begin a charge or refund for each checkout event, and return the payments that need a provider call.

        Results that are already known are published. The other result events are deferred until the provider responds.
        """
        commands = build_commands(self._command_builders, matches)
        outcomes = iter(await begin(unit, [command for command in commands if not isinstance(command, RejectedError)]))
        results: list[tuple[RuleMatch, str | RejectedError]] = []
        deferred: list[tuple[BarrierKey, RuleMatch]] = []
        pending: list[QueuedPayment] = []
        for rule_match, command in zip(matches, commands, strict=True):
            if isinstance(command, RejectedError):
                results.append((rule_match, command))
                continue
            match next(outcomes):
                case NeedsProviderCallOutcome(payment=payment):
                    deferred.append((command.claim_request.key, rule_match))
                    pending.append(QueuedPayment(payment, rule_match.traceparent))
                case PaymentCommandResult(payment_id=payment_id):
                    results.append((rule_match, payment_id))
                case RejectedError() as rejection:
                    results.append((rule_match, rejection))
                case DockyardError() as error:
                    raise error
        await unit.publisher.defer_events(deferred)
        await unit.publisher.publish(results)
        return pending
