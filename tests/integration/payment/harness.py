"""Test harness for the payment service's application layer, with a real database and a fake payment provider."""

import asyncio
import math
from collections import Counter, deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from dockyard.errors import DockyardError
from dockyard.participant.barrier import ExecutionMode
from dockyard.participant.command_options import CommandOptions
from dockyard.participant.service_assembly import ParticipantResources
from dockyard.resilience.deadline import Deadline
from dockyard.runtime.request_context import current_request
from payment.commands import build_charge_command
from payment.config import PaymentSettings
from payment.domain import (
    AlreadyVoidedVerdict,
    ChargeApproval,
    ChargeDecline,
    Payment,
    ProviderVerdict,
    derive_payment_id,
    new_payment,
)
from payment.entrypoints.events import CheckoutEventHandler, create_command_builders
from payment.handlers import PaymentCommandHandlers, PaymentCommandResult
from payment.main import MIGRATIONS, PaymentComponents
from payment.payment_worker import QueuedPayment
from payment.ports import PaymentProvider
from shop.money import Money
from tests.card_encryption_keys import PRIVATE_KEY
from tests.fakes.manual_clock import ManualClock
from tests.integration.participant.harness import ParticipantHarness, open_resources, settings_for
from tests.waiting import WAIT_TIMEOUT_SECONDS

__all__ = ["MIGRATIONS", "PaymentHarness", "open_payment"]

PRICE = Money(4900, "EUR")
DECLINED = ChargeDecline("card-declined", "the issuer declined the card")


class InstantSleepClock(ManualClock):
    """Fake clock that advances by the requested duration on `sleep` instead of waiting."""

    async def sleep(self, seconds: float) -> None:
        self.advance(seconds)
        await asyncio.sleep(0)


@dataclass(slots=True)
class FakePaymentProvider:
    """Fake in-memory payment provider in which tests can inject failures and delays.

    Attributes:
        errors_before: Errors to raise, one per call, before the call takes effect.
        errors_after: Errors to raise, one per call, after the call takes effect. They simulate lost responses.
        gate: Responses are blocked while this event is cleared.
    """

    errors_before: deque[DockyardError] = field(default_factory=deque)
    errors_after: deque[DockyardError] = field(default_factory=deque)
    gate: asyncio.Event = field(default_factory=asyncio.Event)
    calls: Counter[str] = field(default_factory=Counter)
    verdicts: dict[str, ProviderVerdict] = field(default_factory=dict)
    captures: set[str] = field(default_factory=set)
    voids: set[str] = field(default_factory=set)
    refunds: set[str] = field(default_factory=set)
    net_charges: Counter[str] = field(default_factory=Counter)
    deadline: float = math.inf
    call_received: asyncio.Condition = field(default_factory=asyncio.Condition)

    def __post_init__(self) -> None:
        self.gate.set()

    async def charge(self, payment: Payment) -> ProviderVerdict:
        await self._record_call(f"charge {payment.payment_id}")
        if payment.payment_id not in self.verdicts:
            is_declined = payment.card == "tok_declined"
            self.verdicts[payment.payment_id] = DECLINED if is_declined else ChargeApproval(f"ch_{payment.payment_id}")
            self.net_charges[payment.payment_id] += not is_declined
        await self._respond()
        return self.verdicts[payment.payment_id]

    async def authorise(self, payment: Payment) -> ProviderVerdict:
        await self._record_call(f"authorise {payment.payment_id}")
        if payment.payment_id not in self.voids and payment.payment_id not in self.verdicts:
            is_declined = payment.card == "tok_declined"
            self.verdicts[payment.payment_id] = DECLINED if is_declined else ChargeApproval(f"ch_{payment.payment_id}")
        await self._respond()
        return AlreadyVoidedVerdict() if payment.payment_id in self.voids else self.verdicts[payment.payment_id]

    async def capture(self, payment: Payment) -> None:
        await self._record_call(f"capture {payment.payment_id}")
        assert self.verdicts[payment.payment_id] == ChargeApproval(payment.provider_reference)
        assert payment.payment_id not in self.voids, "captured a voided authorisation"
        if payment.payment_id not in self.captures:
            self.captures.add(payment.payment_id)
            self.net_charges[payment.payment_id] += 1
        await self._respond()

    async def void(self, payment: Payment) -> None:
        await self._record_call(f"void {payment.payment_id}")
        assert payment.payment_id not in self.captures, "voided a captured authorisation"
        self.voids.add(payment.payment_id)
        await self._respond()

    async def refund(self, payment: Payment) -> None:
        await self._record_call(f"refund {payment.payment_id}")
        assert self.verdicts[payment.payment_id] == ChargeApproval(payment.provider_reference)
        if payment.payment_id not in self.refunds:
            self.refunds.add(payment.payment_id)
            self.net_charges[payment.payment_id] -= 1
        await self._respond()

    async def _record_call(self, call: str) -> None:
        self.calls[call] += 1
        self.deadline = current_request().deadline
        async with self.call_received:
            self.call_received.notify_all()
        if self.errors_before:
            raise self.errors_before.popleft()

    async def _respond(self) -> None:
        await self.gate.wait()
        if self.errors_after:
            raise self.errors_after.popleft()

    async def wait_for_call(self, call: str, times: int = 1) -> None:
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS), self.call_received:
            await self.call_received.wait_for(lambda: self.calls[call] >= times)


class PaymentHarness(ParticipantHarness):
    """Test harness with the components of one payment process, without its servers or background tasks.

    Several harnesses can share a database to simulate a restart. Payments started by events stay in `pending` until the
    test calls `process_pending`.
    """

    clock: ManualClock

    def __init__(self, resources: ParticipantResources[PaymentSettings], provider: PaymentProvider) -> None:
        payment = PaymentComponents(resources, provider)
        self.pending: list[QueuedPayment] = []
        checkout_handler = CheckoutEventHandler(
            payment.units, create_command_builders(resources.clock), self.pending.extend, resources.wake_relay
        )
        super().__init__(resources, payment.dispatcher, payment.queries, checkout_handler)
        self.units = payment.units
        self.handlers = PaymentCommandHandlers(payment.units)
        self.flow = payment.flow
        self.queries = payment.queries
        self.application = payment.application

    async def authorise(
        self, transaction_id: str, mode: ExecutionMode = ExecutionMode.RESERVE, card: str = "tok_ok", lease_ms: int = 0
    ) -> PaymentCommandResult:
        return await self.application.charge(transaction_id, "ada", PRICE, card, options=CommandOptions(mode, lease_ms))

    async def charge(self, transaction_id: str, card: str = "tok_ok", amount: Money = PRICE) -> PaymentCommandResult:
        return await self.pay(self.build_payment(transaction_id, card, amount))

    async def pay(self, payment: Payment, deadline_at: float = math.inf) -> PaymentCommandResult:
        return await self.flow.execute(build_charge_command(payment), CommandOptions(deadline=Deadline(deadline_at)))

    async def confirm(self, transaction_id: str, mode: ExecutionMode = ExecutionMode.IMMEDIATE) -> PaymentCommandResult:
        return await self.application.confirm(transaction_id, options=CommandOptions(mode))

    async def refund(self, transaction_id: str, mode: ExecutionMode = ExecutionMode.IMMEDIATE) -> PaymentCommandResult:
        return await self.application.refund(transaction_id, options=CommandOptions(mode))

    async def recover(self) -> None:
        """Run one recovery pass over unfinished payments, as a restarted process does."""
        self.clock.advance(1)
        await self.flow.recover_once(self.queries, 0.0)

    async def process_pending(self) -> None:
        """Send the payments queued by consumed checkout events to the payment provider, as the worker pool does."""
        while self.pending:
            await self.flow.resume(self.pending.pop(0).payment)

    def build_payment(self, transaction_id: str, card: str = "tok_ok", amount: Money = PRICE) -> Payment:
        return new_payment(transaction_id, "ada", amount, card, self.clock.now())

    async def status(self, transaction_id: str) -> str:
        payment = await self.queries.get_payment(derive_payment_id(transaction_id, "charge"))
        return payment.status.value

    async def status_or_none(self, transaction_id: str) -> str:
        """Return the status of the transaction's payment, or "none" if there is no payment."""
        rows = await self.rows("SELECT status FROM payments WHERE transaction_id = $1", transaction_id)
        return str(rows[0][0]) if rows else "none"

    async def ledger(self) -> dict[str, int]:
        """Return the balance of each ledger account, in minor units."""
        return dict(await self.rows("SELECT account, sum(amount_minor)::int FROM postings GROUP BY account"))


@asynccontextmanager
async def open_payment(
    url: str, provider: PaymentProvider, clock: ManualClock | None = None
) -> AsyncIterator[PaymentHarness]:
    """Yield a test harness for the payment service that uses the database at `url` and calls `provider`."""
    settings = settings_for(PaymentSettings, url, peers={"psp": "http://127.0.0.1:1"}, card_private_keys=PRIVATE_KEY)
    async with open_resources("payment", settings, clock or InstantSleepClock()) as resources:
        yield PaymentHarness(resources, provider)
