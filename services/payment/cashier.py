"""Charging and refunding from beginning to end: begin in one transaction, ask the processor, settle in another."""

import asyncio
import math
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from datetime import timedelta
from typing import TypeVar

from msgspec.structs import replace
from opentelemetry.trace import Span, SpanKind

from libs.kernel.errors import DockyardError, InDoubt, Refused, Unavailable
from libs.participant.barrier import Operation
from libs.participant.commands import batch_key
from libs.participant.terms import AT_ONCE, Terms
from libs.runtime.batching import Batcher
from libs.runtime.clock import Clock
from libs.runtime.failpoints import declare, failpoint
from libs.runtime.request_context import current_request, serving
from libs.runtime.single_flight import SingleFlight
from libs.telemetry import names
from libs.telemetry.logs import get_logger
from libs.telemetry.tracing import child_span
from services.payment.commands import (
    Begin,
    BeginCapture,
    BeginCharge,
    BeginRefund,
    OpenAccount,
    Settle,
    SettleCapture,
    SettleCharge,
    SettleRefund,
    SettleVoid,
    capturing,
    charging,
    settle_key,
    taking_back,
)
from services.payment.domain import Declined, Payment, Status, Verdict, operation_under_way
from services.payment.handlers import Ask, Done, PaymentHandlers
from services.payment.ports import Processor, StillOwed, UnfinishedPayments

# The deadline for one call to the provider, with its retries. A repeated command joins the call in flight.
ROUND_SECONDS_MAX = 8.0
# Payments that a dead process left behind are carried on so many at a time.
RESUME_ROWS_MAX = 32

CALL_BEFORE, CALL_AFTER = "payment.call.before", "payment.call.after"
declare(CALL_BEFORE, CALL_AFTER)

# When to ask again about a payment whose processor, or our own database, is away.
AWAY_SECONDS = 1.0
# What the processor refused although it is owed is asked again after so long, and after twice as long each time.
REFUSED_SECONDS, REFUSED_SECONDS_MAX = 30.0, 3600.0

# Payments that were begun together are answered one after the other. While there are any, an answer waits for the next
# ones, so long at most, and all are written down at once.
ANSWERS_SECONDS = 0.008

log = get_logger(__name__)

R = TypeVar("R")


class Cashier:
    """Every charge, capture and refund happens at most once, however often and from wherever it is asked for."""

    def __init__(self, handlers: PaymentHandlers, processor: Processor, clock: Clock) -> None:
        self._beginning: Batcher[Begin, Done | Ask] = Batcher(
            "begin payments",
            handlers.begin_promptly,
            key=batch_key,
            aside=handlers.begin,
            monotonic=clock.monotonic,
        )
        self._settling: Batcher[Settle, Done] = Batcher(
            "settle payments",
            handlers.settle_promptly,
            key=settle_key,
            aside=handlers.settle,
            gather=lambda _, waited: ANSWERS_SECONDS - waited if self._asking else 0.0,
        )
        # Questions that the processor has not answered.
        self._asking = 0
        self._processor = processor
        self._clock = clock
        self._running: SingleFlight[Done] = SingleFlight("card processor")
        # How long each refused payment waits before it is carried on, and until when.
        self._put_off: dict[str, tuple[float, float]] = {}

    async def execute(self, command: Begin, terms: Terms = AT_ONCE) -> Done:
        """Has the effect, a charge only in its time; what is to be captured or taken back is so however late it is.

        Raises Refused with the processor's code when it declines, or where there is nothing to capture; InDoubt while
        it does not answer. Unavailable promises that the card will not be charged unless somebody asks again.
        """
        match command:
            case BeginCharge():
                seconds = self._seconds_left(terms.until)
                return await self._once(command, lambda: self._charge(command, seconds, until=terms.until))
            case BeginCapture():
                return await self._once(command, lambda: self._capture(command))
            case BeginRefund():
                return await self._once(command, lambda: self._take_back(command))
            case OpenAccount():
                done = await self._beginning.submit(command)
                assert isinstance(done, Done), "nobody has to be asked about an account"
                return done

    async def drain(self) -> None:
        """Finishes what was begun."""
        for work in (self._running, self._beginning, self._settling):
            await work.drain()

    async def resume(self, unfinished: UnfinishedPayments, after_seconds: float, every_seconds: float) -> None:
        """Carries on, again and again, what a dead process left behind; until cancelled."""
        while True:
            try:
                await self.resume_once(unfinished, after_seconds)
            except (Unavailable, InDoubt) as error:
                log.warning("unfinished payments wait", extra={"error": error.message})
            await self._clock.sleep(every_seconds)

    async def resume_once(self, unfinished: UnfinishedPayments, after_seconds: float) -> None:
        """Carries on every payment unfinished for so long, whether or not anybody asks for it again."""
        before = self._clock.now() - timedelta(seconds=after_seconds)
        page = await unfinished.unfinished(before, None, RESUME_ROWS_MAX)
        while page:
            async with asyncio.TaskGroup() as group:
                for payment in page:
                    if self._put_off.get(payment.payment_id, (0.0, 0.0))[1] <= self._clock.monotonic():
                        group.create_task(self.carry_on(payment, asked_before=True))
            page = await unfinished.unfinished(before, page[-1], RESUME_ROWS_MAX)

    async def carry_on(self, payment: Payment, *, asked_before: bool = False) -> None:
        """Goes on with a payment from where it is; what came of it is written down, and nobody waits for it here.

        `asked_before`: somebody may have asked the processor about it already.
        """
        try:
            await self._go_on(payment, operation_under_way(payment), asked_before=asked_before)
            self._put_off.pop(payment.payment_id, None)
        except StillOwed as error:
            seconds = min(2 * self._put_off.get(payment.payment_id, (REFUSED_SECONDS / 2, 0))[0], REFUSED_SECONDS_MAX)
            self._put_off[payment.payment_id] = seconds, self._clock.monotonic() + seconds
            log.warning("payment refused and owed", extra={"payment_id": payment.payment_id, "error": error.message})
        except Refused:
            log.info("payment declined", extra={"payment_id": payment.payment_id})
        except DockyardError as error:
            log.warning("payment still in doubt", extra={"payment_id": payment.payment_id, "error": error.message})
        except Exception:  # the outermost loop of work nobody waits for: one broken payment does not keep the others
            log.exception("payment cannot be carried on", extra={"payment_id": payment.payment_id})

    async def _go_on(self, payment: Payment, heading: Operation, *, asked_before: bool) -> Done:
        match heading:
            case Operation.DO:
                command = charging(payment)
                return await self._once(command, lambda: self._charge(command, asked_before=asked_before))
            case Operation.CONFIRM:
                return await self.execute(capturing(payment.transaction_id, payment.step))
            case Operation.UNDO:
                return await self.execute(taking_back(payment.transaction_id, payment.step))

    async def _once(self, command: Begin, work: Callable[[], Awaitable[Done]]) -> Done:
        """The outcome of the work under way for the same request, or of this.

        All of it is one piece, from the first look at the payment to its last word: whoever looked before and asked the
        processor later would ask about what is settled.
        """
        return await self._running.run((command.entry.key, command.entry.fingerprint), work)

    async def _charge(
        self,
        command: BeginCharge,
        seconds_max: float = ROUND_SECONDS_MAX,
        *,
        until: float = math.inf,
        asked_before: bool | None = None,
    ) -> Done:
        begun = await self._beginning.submit(command, until=until)
        if isinstance(begun, Done):
            return begun
        payment = begun.payment
        # A payment that was there is another object than the one that was to be written down.
        doubtful = asked_before if asked_before is not None else payment is not command.payment
        operation = "authorise" if payment.status is Status.AUTHORISING else "charge"
        with _begun(), _provider_span(operation, payment):
            verdict = await self._verdict(payment, seconds_max, doubtful=doubtful)
            return await self._settling.submit(SettleCharge(command.entry.key, payment, verdict))

    async def _verdict(self, payment: Payment, seconds_max: float, *, doubtful: bool) -> Verdict:
        """Return the provider's verdict. A rejection is a decline only if no earlier call may have charged."""
        ask = self._processor.authorise if payment.status is Status.AUTHORISING else self._processor.charge
        try:
            return await self._ask(payment, ask, seconds_max)
        except Refused as refusal:
            if doubtful:
                raise _still_owed(refusal) from refusal
            return Declined(refusal.code, refusal.message)

    async def _capture(self, command: BeginCapture) -> Done:
        begun = await self._beginning.submit(command)
        if isinstance(begun, Done):
            return begun
        if begun.payment.status in {Status.CHARGING, Status.AUTHORISING}:
            with _begun():
                await self._clear_up(begun.payment)
                return await self._capture(command)
        return await self._captured(command, begun.payment)

    async def _captured(self, command: BeginCapture, payment: Payment) -> Done:
        with _begun(), _provider_span("capture", payment):
            await self._insist(payment, self._processor.capture)
            return await self._settling.submit(SettleCapture(command.entry.key, payment))

    async def _take_back(self, command: BeginRefund) -> Done:
        begun = await self._beginning.submit(command)
        if isinstance(begun, Done):
            return begun
        payment, key = begun.payment, command.entry.key
        if payment.status in {Status.CHARGING, Status.CAPTURING}:
            with _begun():
                await self._clear_up(payment)
                return await self._take_back(command)
        voiding = payment.status is Status.VOIDING
        with _begun(), _provider_span("void" if voiding else "refund", payment):
            await self._insist(payment, self._processor.void if voiding else self._processor.refund)
            return await self._settling.submit(SettleVoid(key, payment) if voiding else SettleRefund(key, payment))

    async def _clear_up(self, payment: Payment) -> None:
        """An answer may still be on its way: only asking again under its own key tells what happened.

        A capture is not claimed for it: whoever confirms after this finds nothing left to confirm.
        """
        if payment.status is Status.CAPTURING:
            command = capturing(payment.transaction_id, payment.step)
            await self._once(command, lambda: self._captured(command, payment))
            return
        # Declined is fine: then the second look finds nothing to take or to give back.
        with suppress(Refused):
            await self._go_on(payment, Operation.DO, asked_before=True)

    async def _insist(self, payment: Payment, work: Callable[[Payment], Awaitable[None]]) -> None:
        """Has done what the processor may not refuse: a no leaves it owed."""
        try:
            await self._ask(payment, work, ROUND_SECONDS_MAX)
        except Refused as refusal:
            raise _still_owed(refusal) from refusal

    async def _ask(self, payment: Payment, work: Callable[[Payment], Awaitable[R]], seconds_max: float) -> R:
        failpoint(CALL_BEFORE)
        self._asking += 1
        try:
            with serving(replace(current_request(), until=self._clock.monotonic() + seconds_max)):
                answer = await work(payment)
        finally:
            self._asking -= 1
        failpoint(CALL_AFTER)
        return answer

    def _seconds_left(self, until: float) -> float:
        """How long a round may take. Raises Unavailable when nobody waits for it any more."""
        seconds = until - self._clock.monotonic()
        if seconds <= 0:
            raise Unavailable("the deadline passed before anything was done", code="deadline-exceeded")
        return min(seconds, ROUND_SECONDS_MAX)


def _provider_span(operation: str, payment: Payment) -> AbstractContextManager[Span]:
    """Open one client span for a call to the payment provider, including its retries."""
    return child_span(
        f"psp {operation}", kind=SpanKind.CLIENT, attributes={names.TRANSACTION_ID: payment.transaction_id}
    )


@contextmanager
def _begun() -> Iterator[None]:
    """What was begun will be carried on: "nothing happened" would not stay true. Raises InDoubt instead."""
    try:
        yield
    except Unavailable as error:
        # Says when to come back in any case: whoever is away, it is not this payment that fails.
        seconds = error.retry_after_seconds or AWAY_SECONDS
        raise InDoubt(error.message, code=error.code, retry_after_seconds=seconds) from error


def _still_owed(refusal: Refused) -> StillOwed:
    return StillOwed(refusal.message, code=refusal.code)
