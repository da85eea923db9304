"""A cashier on a real database, and a card processor that does as it is told."""

import asyncio
import math
from collections import Counter, deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from libs.kernel.errors import DockyardError
from libs.kernel.money import Money
from libs.participant.barrier import ExecutionMode
from libs.participant.service import Resources
from libs.participant.terms import Terms
from libs.resilience.deadline import Deadline
from libs.runtime.request_context import current_request
from services.payment.background import BegunPayment
from services.payment.commands import charging
from services.payment.config import PaymentSettings
from services.payment.domain import Charged, Declined, GivenUp, Payment, Verdict, new_payment, payment_id_of
from services.payment.entrypoints.events import CheckoutReactor, effects
from services.payment.handlers import Done, PaymentHandlers
from services.payment.main import MIGRATIONS, PaymentService
from services.payment.ports import Processor
from tests.cards import PRIVATE_KEY
from tests.fakes.manual_clock import ManualClock
from tests.integration.participant.insides import Insides, open_resources, settings_for
from tests.waiting import HANGS_SECONDS

__all__ = ["MIGRATIONS", "RunningPayment", "open_payment"]

PRICE = Money(4900, "EUR")
DECLINED = Declined("card-declined", "the issuer declined the card")


class QuickClock(ManualClock):
    """Time passes when somebody sleeps, and only then."""

    async def sleep(self, seconds: float) -> None:
        self.advance(seconds)
        await asyncio.sleep(0)


@dataclass(slots=True)
class ScriptedProcessor:
    """A card processor in memory. Answers in `lost` are lost after the money moved, errors in `failing` before.

    While `open` is not set nobody gets an answer.
    """

    failing: deque[DockyardError] = field(default_factory=deque)
    lost: deque[DockyardError] = field(default_factory=deque)
    open: asyncio.Event = field(default_factory=asyncio.Event)
    asked: Counter[str] = field(default_factory=Counter)
    verdicts: dict[str, Verdict] = field(default_factory=dict)
    captures: set[str] = field(default_factory=set)
    voids: set[str] = field(default_factory=set)
    refunds: set[str] = field(default_factory=set)
    moved: Counter[str] = field(default_factory=Counter)
    deadline: float = math.inf
    heard: asyncio.Condition = field(default_factory=asyncio.Condition)

    def __post_init__(self) -> None:
        self.open.set()

    async def charge(self, payment: Payment) -> Verdict:
        await self._hear(f"charge {payment.payment_id}")
        if payment.payment_id not in self.verdicts:
            declined = payment.card == "tok_declined"
            self.verdicts[payment.payment_id] = DECLINED if declined else Charged(f"ch_{payment.payment_id}")
            self.moved[payment.payment_id] += not declined
        await self._answer()
        return self.verdicts[payment.payment_id]

    async def authorise(self, payment: Payment) -> Verdict:
        await self._hear(f"authorise {payment.payment_id}")
        if payment.payment_id not in self.voids and payment.payment_id not in self.verdicts:
            declined = payment.card == "tok_declined"
            self.verdicts[payment.payment_id] = DECLINED if declined else Charged(f"ch_{payment.payment_id}")
        await self._answer()
        return GivenUp() if payment.payment_id in self.voids else self.verdicts[payment.payment_id]

    async def capture(self, payment: Payment) -> None:
        await self._hear(f"capture {payment.payment_id}")
        assert self.verdicts[payment.payment_id] == Charged(payment.provider_reference)
        assert payment.payment_id not in self.voids, "captured what was voided"
        if payment.payment_id not in self.captures:
            self.captures.add(payment.payment_id)
            self.moved[payment.payment_id] += 1
        await self._answer()

    async def void(self, payment: Payment) -> None:
        await self._hear(f"void {payment.payment_id}")
        assert payment.payment_id not in self.captures, "voided what was captured"
        self.voids.add(payment.payment_id)
        await self._answer()

    async def refund(self, payment: Payment) -> None:
        await self._hear(f"refund {payment.payment_id}")
        assert self.verdicts[payment.payment_id] == Charged(payment.provider_reference)
        if payment.payment_id not in self.refunds:
            self.refunds.add(payment.payment_id)
            self.moved[payment.payment_id] -= 1
        await self._answer()

    async def _hear(self, what: str) -> None:
        self.asked[what] += 1
        self.deadline = current_request().until
        async with self.heard:
            self.heard.notify_all()
        if self.failing:
            raise self.failing.popleft()

    async def _answer(self) -> None:
        await self.open.wait()
        if self.lost:
            raise self.lost.popleft()

    async def until_asked(self, what: str, times: int = 1) -> None:
        async with asyncio.timeout(HANGS_SECONDS), self.heard:
            await self.heard.wait_for(lambda: self.asked[what] >= times)


class RunningPayment(Insides):
    """One payment process's insides; several may share a database, as the one after a crash does.

    What events begin is carried on when the test says so.
    """

    clock: ManualClock

    def __init__(self, resources: Resources[PaymentSettings], processor: Processor) -> None:
        payment = PaymentService(resources, processor)
        self.followed: list[BegunPayment] = []
        checkouts = CheckoutReactor(payment.units, effects(resources.clock), self.followed.extend, resources.publish)
        super().__init__(resources, payment.role, payment.queries, checkouts)
        self.units = payment.units
        self.handlers = PaymentHandlers(payment.units)
        self.cashier = payment.cashier
        self.queries = payment.queries
        self.application = payment.application

    async def authorise(
        self, transaction_id: str, mode: ExecutionMode = ExecutionMode.RESERVE, card: str = "tok_ok", lease_ms: int = 0
    ) -> Done:
        return await self.application.charge(transaction_id, "ada", PRICE, card, terms=Terms(mode, lease_ms))

    async def charge(self, transaction_id: str, card: str = "tok_ok", amount: Money = PRICE) -> Done:
        return await self.pay(self.payment(transaction_id, card, amount))

    async def pay(self, payment: Payment, until: float = math.inf) -> Done:
        return await self.cashier.execute(charging(payment), Terms(deadline=Deadline(until)))

    async def confirm(self, transaction_id: str, mode: ExecutionMode = ExecutionMode.IMMEDIATE) -> Done:
        return await self.application.confirm(transaction_id, terms=Terms(mode))

    async def refund(self, transaction_id: str, mode: ExecutionMode = ExecutionMode.IMMEDIATE) -> Done:
        return await self.application.refund(transaction_id, terms=Terms(mode))

    async def resume(self) -> None:
        """As the next process does with what a dead one left behind."""
        self.clock.advance(1)
        await self.cashier.resume_once(self.queries, 0.0)

    async def follow(self) -> None:
        """Carries on what events began."""
        while self.followed:
            await self.cashier.carry_on(self.followed.pop(0).payment)

    def payment(self, transaction_id: str, card: str = "tok_ok", amount: Money = PRICE) -> Payment:
        return new_payment(transaction_id, "ada", amount, card, self.clock.now())

    async def status(self, transaction_id: str) -> str:
        payment = await self.queries.payment(payment_id_of(transaction_id, "charge"))
        return payment.status.value

    async def found(self, transaction_id: str) -> str:
        """The status of a payment that may not be there."""
        rows = await self.rows("SELECT status FROM payments WHERE transaction_id = $1", transaction_id)
        return str(rows[0][0]) if rows else "none"

    async def ledger(self) -> dict[str, int]:
        """What every account holds."""
        return dict(await self.rows("SELECT account, sum(amount_minor)::int FROM postings GROUP BY account"))


@asynccontextmanager
async def open_payment(
    url: str, processor: Processor, clock: ManualClock | None = None
) -> AsyncIterator[RunningPayment]:
    """Everything between the entrypoints and the processor, as the service's main wires it."""
    settings = settings_for(PaymentSettings, url, psp_url="http://127.0.0.1:1", card_private_keys=PRIVATE_KEY)
    async with open_resources("payment", settings, clock or QuickClock()) as resources:
        yield RunningPayment(resources, processor)
