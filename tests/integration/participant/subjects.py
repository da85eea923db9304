"""Every participant on a real database, asked and looked at in the same words."""

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from enum import StrEnum
from typing import Any

from google.protobuf.message import Message
from msgspec.structs import replace

from dockyard_contracts.events.v1 import events_pb2
from dockyard_contracts.kernel.v1 import kernel_pb2
from libs.choreography.events import CHECKOUTS_TOPIC
from libs.choreography.rules import Part
from libs.messaging.event import Delivery
from libs.participant.barrier import ExecutionMode, Operation
from services.inventory import choreography as inventory_part
from services.inventory import handlers as inventory
from services.payment import choreography as payment_part
from services.payment import commands
from services.payment import handlers as payment
from services.payment.domain import Status, new_payment
from services.shipping import choreography as shipping_part
from services.shipping import handlers as shipping
from tests.conftest import MakeDatabase
from tests.integration.inventory import running_inventory
from tests.integration.participant.insides import LEASE_MS, Insides, code
from tests.integration.payment import running_payment
from tests.integration.shipping import running_shipping

AT_ONCE, HOLD, PREPARE = ExecutionMode
TRACE = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"


class State(StrEnum):
    """Where an effect has got to, as everybody else sees it."""

    NONE = "none"
    HELD = "held"
    STANDS = "stands"
    GONE = "gone"


async def _nothing_to_follow() -> None:
    """Of most participants an event's effect is had within its transaction."""


@dataclass(frozen=True, slots=True)
class Subject:
    """A participant and what may be asked of it: something that can be had, something that is always refused, and the
    end of either; and the events that ask for the first, and for its end.

    `nothing` answers where there was nothing to end. `follow` does what is left to do after an event.
    """

    insides: Insides
    wanted: Callable[[str, ExecutionMode, int], Any]
    refused: Callable[[str, ExecutionMode], Any]
    ending: Callable[[str, Operation, ExecutionMode], Any]
    nothing: object
    states: Mapping[str, State]
    status: Callable[[str], Awaitable[str]]
    part: Part
    forward: Callable[[str], Message]
    back: Callable[[str], Message]
    # What is seen of an effect that is prepared, and what is left of one that was rolled back.
    prepared: State = State.NONE
    rolled_back: State = State.NONE
    follow: Callable[[], Awaitable[None]] = _nothing_to_follow

    async def do(self, mode: ExecutionMode = AT_ONCE, transaction_id: str = "t1", lease_ms: int = LEASE_MS) -> str:
        return await self.told(self.wanted(transaction_id, mode, lease_ms))

    async def confirm(self, mode: ExecutionMode = AT_ONCE, transaction_id: str = "t1") -> str:
        return await self.told(self.ending(transaction_id, Operation.CONFIRM, mode))

    async def undo(self, mode: ExecutionMode = AT_ONCE, transaction_id: str = "t1") -> str:
        return await self.told(self.ending(transaction_id, Operation.UNDO, mode))

    async def told(self, command: Any) -> str:
        """The answer in a word."""
        answer = await self.insides.have(command)
        return "nothing" if answer == self.nothing else code(answer)

    async def state(self, transaction_id: str = "t1") -> State:
        return self.states[await self.status(transaction_id)]

    async def hear(self, *events: Message) -> None:
        """One batch of the consumer, and all that follows from it."""
        await self.insides.hear(*map(heard, events))
        await self.follow()

    async def said(self) -> list[str]:
        """The name and the reason of every event about a checkout in the outbox, in order."""
        found = [getattr(events_pb2, name).FromString(data) for name, _, data in await self.insides.said()]
        return [f"{event.DESCRIPTOR.name} {getattr(event, 'code', '')}".rstrip() for event in found]


def heard(event: Any) -> Delivery:
    order_id = event.checkout.order_id if "checkout" in event.DESCRIPTOR.fields_by_name else event.order_id
    type_, topic = event.DESCRIPTOR.full_name, "orders" if event.DESCRIPTOR.name == "OrderPlaced" else CHECKOUTS_TOPIC
    data = event.SerializeToString()
    return Delivery(f"evt-{order_id}-{type_}", topic, type_, "test", order_id, "", TRACE, data, "stream", 1)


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
async def open_inventory(make_database: MakeDatabase) -> AsyncIterator[Subject]:
    def forward(order_id: str) -> Message:
        known = checkout(order_id)
        return events_pb2.OrderPlaced(order_id=order_id, lines=known.lines, coordination="choreographed")

    async with running_inventory.open_inventory(
        await make_database("inventory", running_inventory.MIGRATIONS)
    ) as running:
        yield Subject(
            insides=running,
            wanted=lambda one, mode, lease_ms: inventory.deduction(one, [_line("lamp")], mode, lease_ms),
            refused=lambda one, mode: inventory.deduction(one, [_line("unicorn")], mode),
            ending=inventory.ending,
            nothing=inventory.Done(),
            states={"none": State.NONE, "held": State.HELD, "deducted": State.STANDS, "restocked": State.GONE},
            status=running.status,
            part=inventory_part.PART,
            forward=forward,
            back=lambda order_id: events_pb2.PaymentRejected(order_id=order_id, code="why"),
        )
        await running.counted("lamp")


def _line(sku: str) -> Any:
    (line,) = running_inventory.lines_of(**{sku: 2})
    return line


@asynccontextmanager
async def open_shipping(make_database: MakeDatabase) -> AsyncIterator[Subject]:
    async with running_shipping.open_shipping(await make_database("shipping", running_shipping.MIGRATIONS)) as running:
        yield Subject(
            insides=running,
            wanted=lambda one, mode, lease_ms: running_shipping.book(one, mode=mode, lease_ms=lease_ms),
            refused=lambda one, mode: running_shipping.book(one, zone="AQ", mode=mode),
            ending=shipping.ending,
            nothing=shipping.Done(),
            states={
                "none": State.NONE,
                "held": State.HELD,
                "booked": State.STANDS,
                "released": State.STANDS,
                "cancelled": State.GONE,
            },
            status=running.status,
            part=shipping_part.PART,
            forward=lambda order_id: events_pb2.PaymentCharged(checkout=checkout(order_id), payment_id="pay_1"),
            back=lambda order_id: events_pb2.CheckoutAborted(order_id=order_id, code="why"),
        )
        await running.booked()


@asynccontextmanager
async def open_payment(make_database: MakeDatabase) -> AsyncIterator[Subject]:
    database = await make_database("payment", running_payment.MIGRATIONS)
    async with running_payment.open_payment(database, running_payment.ScriptedProcessor()) as running:

        def charge(one: str, mode: ExecutionMode, lease_ms: int = LEASE_MS, card: str = "tok_ok") -> Any:
            wanted = new_payment(one, "ada", running_payment.PRICE, card, running.clock.now())
            status = wanted.status if mode is AT_ONCE else Status.AUTHORISING
            return commands.charging(replace(wanted, status=status), mode, lease_ms)

        yield Subject(
            insides=running,
            wanted=charge,
            refused=lambda one, mode: charge(one, mode, card="tok_declined"),
            ending=commands.ending,
            nothing=payment.Done(),
            states={
                "none": State.NONE,
                "authorised": State.HELD,
                "charged": State.STANDS,
                "declined": State.NONE,
                "voided": State.GONE,
                "refunded": State.GONE,
            },
            status=running.found,
            part=payment_part.PART,
            forward=lambda order_id: events_pb2.StockDeducted(checkout=checkout(order_id)),
            back=lambda order_id: events_pb2.ShipmentRejected(order_id=order_id, code="why"),
            # The authorisation before it is there for all to see.
            prepared=State.HELD,
            rolled_back=State.GONE,
            follow=running.follow,
        )
        assert sum((await running.ledger()).values()) == 0


SUBJECTS: Sequence[Callable[[MakeDatabase], Any]] = (open_inventory, open_payment, open_shipping)
