"""Adapters that give inventory, payment and shipping one interface, so that the same tests run against each."""

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from enum import StrEnum
from typing import Any

from google.protobuf.message import Message
from msgspec.structs import replace

from dockyard.choreography.event_mapping import CHECKOUTS_TOPIC
from dockyard.choreography.rules import ServiceRules
from dockyard.messaging.event_envelopes import DeliveredEvent
from dockyard.participant.barrier import ExecutionMode, Operation
from payment import commands
from payment import handlers as payment
from payment.domain import PaymentStatus, new_payment
from payment.entrypoints import events as payment_choreography
from shop.events.v1 import events_pb2
from shop.kernel.v1 import kernel_pb2
from tests.conftest import DatabaseFactory
from tests.integration.participant.harness import LEASE_MS, ParticipantHarness, code
from tests.integration.payment import harness as payment_harness

IMMEDIATE, RESERVE, PREPARE = ExecutionMode
TRACEPARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"


class ActionEffectState(StrEnum):
    """The state of what a participant's action leaves behind (stock, charge or booking), as others see it."""

    NONE = "none"
    HELD = "held"
    APPLIED = "applied"
    UNDONE = "undone"


async def _no_follow_up() -> None:
    """Do nothing: the default for a service that has no work left after its consumer has handled an event."""


@dataclass(frozen=True, slots=True)
class ParticipantTestAdapter:
    """Test adapter that lets shared tests drive inventory, payment or shipping with the same commands and events.

    Attributes:
        valid_command: Builds an action that succeeds.
        rejected_command: Builds an action that is always rejected.
        completion_command: Builds a confirm or a compensation.
        empty_result: The result of a confirm or compensation that has nothing to change.
        states: Maps the participant's own statuses to effect states.
        run_follow_up: Runs the work that remains after an event has been consumed.
    """

    harness: ParticipantHarness
    valid_command: Callable[[str, ExecutionMode, int], Any]
    rejected_command: Callable[[str, ExecutionMode], Any]
    completion_command: Callable[[str, Operation, ExecutionMode], Any]
    empty_result: object
    states: Mapping[str, ActionEffectState]
    status: Callable[[str], Awaitable[str]]
    service_rules: ServiceRules
    action_event: Callable[[str], Message]
    compensation_event: Callable[[str], Message]
    # The visible state while the action is prepared, and after the prepared transaction is rolled back.
    prepared: ActionEffectState = ActionEffectState.NONE
    rolled_back: ActionEffectState = ActionEffectState.NONE
    run_follow_up: Callable[[], Awaitable[None]] = _no_follow_up

    async def do(self, mode: ExecutionMode = IMMEDIATE, transaction_id: str = "t1", lease_ms: int = LEASE_MS) -> str:
        return await self.execute(self.valid_command(transaction_id, mode, lease_ms))

    async def confirm(self, mode: ExecutionMode = IMMEDIATE, transaction_id: str = "t1") -> str:
        return await self.execute(self.completion_command(transaction_id, Operation.CONFIRM, mode))

    async def undo(self, mode: ExecutionMode = IMMEDIATE, transaction_id: str = "t1") -> str:
        return await self.execute(self.completion_command(transaction_id, Operation.UNDO, mode))

    async def execute(self, command: Any) -> str:
        """Execute a saga command and return "done", "nothing" if it had nothing to change, or the error code."""
        result = await self.harness.try_execute(command)
        return "nothing" if result == self.empty_result else code(result)

    async def state(self, transaction_id: str = "t1") -> ActionEffectState:
        return self.states[await self.status(transaction_id)]

    async def consume(self, *events: Message) -> None:
        """Consume checkout events as one batch, then run any remaining work, such as calls to the payment provider."""
        await self.harness.consume(*map(to_delivery, events))
        await self.run_follow_up()

    async def published_events(self) -> list[str]:
        """Return the name and reason code, if any, of each checkout event in the outbox, oldest first."""
        events = [getattr(events_pb2, name).FromString(data) for name, _, data in await self.harness.published_events()]
        return [f"{event.DESCRIPTOR.name} {getattr(event, 'code', '')}".rstrip() for event in events]


def to_delivery(event: Any) -> DeliveredEvent:
    order_id = event.checkout.order_id if "checkout" in event.DESCRIPTOR.fields_by_name else event.order_id
    type_, topic = event.DESCRIPTOR.full_name, "orders" if event.DESCRIPTOR.name == "OrderPlaced" else CHECKOUTS_TOPIC
    data = event.SerializeToString()
    return DeliveredEvent(f"evt-{order_id}-{type_}", topic, type_, "test", order_id, "", TRACEPARENT, data, "stream", 1)


def checkout(order_id: str) -> events_pb2.Checkout:
    return events_pb2.Checkout(
        order_id=order_id,
        customer_id="ada",
        lines=[kernel_pb2.Line(sku="lamp", quantity=2)],
        total=kernel_pb2.Money(minor_units=4900, currency="EUR"),
        ship_to=kernel_pb2.Address(name="Ada", street="Quay 1", city="Hamburg", postcode="20457", zone="DE"),
        card="tok_ok",
    )


@asynccontextmanager
async def open_payment(make_database: DatabaseFactory) -> AsyncIterator[ParticipantTestAdapter]:
    database = await make_database("payment", payment_harness.MIGRATIONS)
    async with payment_harness.open_payment(database, payment_harness.FakePaymentProvider()) as running:

        def charge(transaction_id: str, mode: ExecutionMode, lease_ms: int = LEASE_MS, card: str = "tok_ok") -> Any:
            initial_payment = new_payment(transaction_id, "ada", payment_harness.PRICE, card, running.clock.now())
            status = initial_payment.status if mode is IMMEDIATE else PaymentStatus.AUTHORISING
            return commands.build_charge_command(replace(initial_payment, status=status), mode, lease_ms)

        yield ParticipantTestAdapter(
            harness=running,
            valid_command=charge,
            rejected_command=lambda transaction_id, mode: charge(transaction_id, mode, card="tok_declined"),
            completion_command=commands.build_completion_command,
            empty_result=payment.PaymentCommandResult(),
            states={
                "none": ActionEffectState.NONE,
                "authorised": ActionEffectState.HELD,
                "charged": ActionEffectState.APPLIED,
                "declined": ActionEffectState.NONE,
                "voided": ActionEffectState.UNDONE,
                "refunded": ActionEffectState.UNDONE,
            },
            status=running.status_or_none,
            service_rules=payment_choreography.RULES,
            action_event=lambda order_id: events_pb2.StockDeducted(checkout=checkout(order_id)),
            compensation_event=lambda order_id: events_pb2.ShipmentRejected(order_id=order_id, code="cause"),
            # The card authorisation is committed before the prepare, so it is already visible.
            prepared=ActionEffectState.HELD,
            rolled_back=ActionEffectState.UNDONE,
            run_follow_up=running.process_pending,
        )
        assert sum((await running.ledger()).values()) == 0


PARTICIPANT_ADAPTERS: Sequence[Callable[[DatabaseFactory], Any]] = (open_payment,)
