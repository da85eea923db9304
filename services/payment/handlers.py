"""The two transactions around a call to the card processor, each in batches: begin it, and settle what it said.

The processor is never called inside a transaction. What was begun and not settled, because a process died or the
answer was lost, is carried on by whoever asks again: the payment's id is the key the processor knows it by.

In either, what is answered is kept, and said to those it is owed to.
"""

from collections.abc import Sequence
from typing import Any

import msgspec
from msgspec.structs import replace

from libs.kernel.errors import DockyardError, Refused
from libs.kernel.money import Money
from libs.participant.answers import Answer, is_kept, outcome, refusal, settled
from libs.participant.barrier import Claim, First, Key, Unfinished
from libs.participant.commands import batch_key
from libs.participant.unit_of_work import UnitsOfWork
from services.payment import domain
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
    settle_key,
)
from services.payment.domain import Decision, Declined, LedgerEntry, Outcome, Payment, Status
from services.payment.ports import NewPayment, UnitOfWork


class Done(msgspec.Struct, frozen=True):
    """The answer; empty where there was nothing to take back, or nothing left to confirm."""

    payment_id: str = ""
    amount: Money | None = None


class Ask(msgspec.Struct, frozen=True):
    """The processor has to be asked about this payment before there is an answer."""

    payment: Payment


Begun = Done | Ask | DockyardError


class _Begun(msgspec.Struct, frozen=True):
    """What becomes of one command: `payment` and `account` are to be written down, the first as `new` or changed."""

    outcome: Answer[Done] | Ask | DockyardError
    payment: Payment | None = None
    new: NewPayment | None = None
    account: OpenAccount | None = None
    publish_result: bool = False


_read = msgspec.json.Decoder(Answer[Done]).decode
NOTHING = Answer(Done())
NOT_A_CHARGE = Answer[Any](code="not-a-charge", message="what was done under this key charged nobody")
UNDONE = Answer[Any](code="already-compensated", message="it was undone before it was done")
# What else a decision may say than that it is done.
ANSWERS = {Outcome.NOTHING: NOTHING, Outcome.NEVER: UNDONE}


class PaymentHandlers:
    def __init__(self, units: UnitsOfWork[Any]) -> None:
        self._units = units

    async def begin(self, commands: Sequence[Begin]) -> Sequence[Begun]:
        """Claims each effect and writes down what is about to be asked of the processor."""
        async with self._units.open() as unit:
            return await begin(unit, commands)

    async def begin_promptly(self, commands: Sequence[Begin]) -> Sequence[Begun]:
        """The same; Locked where it would have to wait for somebody else."""
        async with self._units.open_prompt() as unit:
            return await begin(unit, commands)

    async def settle(self, commands: Sequence[Settle]) -> Sequence[Done | DockyardError]:
        """Writes down what the processor said, moves the money in the ledger, and keeps the answer."""
        async with self._units.open() as unit:
            return await settle(unit, commands)

    async def settle_promptly(self, commands: Sequence[Settle]) -> Sequence[Done | DockyardError]:
        """The same; Locked where it would have to wait for somebody else."""
        async with self._units.open_prompt() as unit:
            return await settle(unit, commands)


async def begin(unit: UnitOfWork, commands: Sequence[Begin]) -> list[Begun]:
    claims = await unit.barrier.claim([command.entry for command in commands])
    claimed = [
        (command, claim, settled(claim, _read, NOTHING)) for command, claim in zip(commands, claims, strict=True)
    ]
    asked = [batch_key(command) for command, claim, known in claimed if known is None and _has_payment(command, claim)]
    payments = await unit.payments.lock(asked)
    begun = [
        _Begun(answer) if answer is not None else _work(command, claim, payments.get(batch_key(command)))
        for command, claim, answer in claimed
    ]
    await unit.payments.add([one.new for one in begun if one.new])
    await unit.payments.save([one.payment for one in begun if one.payment])
    # The last of a batch names the account, as if they had come one by one.
    await unit.payments.name_accounts({one.account.account_id: one.account.name for one in begun if one.account})
    await _keep(
        unit,
        [
            (command.entry.key, one.outcome, one.publish_result)
            for (command, claim, _), one in zip(claimed, begun, strict=True)
            if isinstance(one.outcome, Answer) and is_kept(claim, one.outcome)
        ],
    )
    return [one.outcome if isinstance(one.outcome, Ask) else outcome(one.outcome) for one in begun]


def _has_payment(command: Begin, claim: Claim) -> bool:
    """Whether an earlier transaction may have written a payment for this effect; a first charge has none."""
    match command:
        case BeginCharge():
            return isinstance(claim, Unfinished)
        case BeginCapture() | BeginRefund():
            return isinstance(claim, First | Unfinished)
        case OpenAccount():
            return False


def _work(command: Begin, claim: Claim, known: Payment | None) -> _Begun:
    match command:
        case OpenAccount():
            return _Begun(Answer(Done()), account=command)
        case BeginCharge(payment=payment) if known is None:
            lease_ms = command.lease_ms if payment.status is Status.AUTHORISING else None
            return _Begun(Ask(payment), new=NewPayment(payment, lease_ms))
        case BeginCharge(payment=payment):
            assert known is not None
            return _begun(known, domain.charge_again(known), publish_result=payment.publish_result)
        case BeginCapture():
            try:
                decision = domain.confirm(known)
            except Refused as error:
                return _Begun(refusal(error))
            return _begun(known, decision)
        case BeginRefund() if known is None:
            # What may have been done long ago and left no payment charged nobody either.
            return _Begun(NOT_A_CHARGE if isinstance(claim, First) else NOTHING)
        case BeginRefund(publish_result=publish_result):
            assert known is not None
            return _begun(known, domain.take_back(known), publish_result=publish_result)


def _begun(known: Payment | None, decision: Decision, *, publish_result: bool = False) -> _Begun:
    """The answer, or whom to ask about; `publish_result`: from now on somebody waits to be told."""
    if decision.outcome is not None:
        return _Begun(
            ANSWERS.get(decision.outcome) or _done(decision.payment), publish_result=decision.payment.publish_result
        )
    after = replace(decision.payment, publish_result=decision.payment.publish_result or publish_result)
    return _Begun(Ask(after), after if after != known else None)


async def settle(unit: UnitOfWork, commands: Sequence[Settle]) -> list[Done | DockyardError]:
    known = await unit.payments.lock({settle_key(command) for command in commands})
    before = [known[settle_key(command)] for command in commands]
    settled = [_settled(command, payment) for command, payment in zip(commands, before, strict=True)]
    # One that is further on already only answers.
    await unit.payments.save([after for was, (after, _) in zip(before, settled, strict=True) if after != was])
    await unit.payments.post([entry for _, entry in settled if entry])
    answers = [_settled_answer(command, after) for command, (after, _) in zip(commands, settled, strict=True)]
    await _keep(
        unit,
        [
            (command.key, answer, after.publish_result)
            for command, answer, (after, _) in zip(commands, answers, settled, strict=True)
        ],
    )
    return [outcome(answer) for answer in answers]


def _settled(command: Settle, payment: Payment) -> tuple[Payment, LedgerEntry | None]:
    """What the processor said makes of the payment, and adds to the ledger."""
    match command:
        case SettleCharge(verdict=verdict):
            return domain.judged(payment, verdict)
        case SettleCapture():
            return domain.captured(payment)
        case SettleVoid():
            return domain.voided(payment), None
        case SettleRefund():
            return domain.refunded(payment)


def _settled_answer(command: Settle, payment: Payment) -> Answer[Done]:
    if not isinstance(command, SettleCharge):
        return _done(payment)
    if payment.decline_code:
        message = command.verdict.message if isinstance(command.verdict, Declined) else ""
        return Answer(code=payment.decline_code, message=message or "the card was declined")
    return UNDONE if domain.was_never_authorised(payment) else _done(payment)


async def _keep(unit: UnitOfWork, answers: Sequence[tuple[Key, Answer[Done], bool]]) -> None:
    """Keeps each answer, and says it where somebody waits for it."""
    await unit.barrier.answer([(key, msgspec.json.encode(answer)) for key, answer, _ in answers])
    await unit.announcements.say([(key, _told(answer)) for key, answer, publish_result in answers if publish_result])


def _told(answer: Answer[Done]) -> str | Refused:
    """The payment's id, or why there is none."""
    return answer.done.payment_id if answer.done else Refused(answer.message, code=answer.code)


def _done(payment: Payment) -> Answer[Done]:
    return Answer(Done(payment.payment_id, payment.amount))


async def prepare(unit: UnitOfWork, command: Begin) -> tuple[Done | DockyardError, bool]:
    """Goes from authorised to capturing; the outcome, and whether there is now something to prepare."""
    payment = (await unit.payments.lock([batch_key(command)])).get(batch_key(command))
    assert payment is not None, f"{command.entry.key} was answered and has no payment"
    decision = domain.prepare(payment)
    is_new = decision.payment != payment
    await unit.payments.save([decision.payment] if is_new else [])
    return outcome(UNDONE if decision.outcome is Outcome.NEVER else _done(payment)), is_new


def prepared_before(command: Begin) -> Done:
    """The answer to a charge that an earlier try has prepared."""
    assert isinstance(command, BeginCharge), "only charges are prepared"
    return Done(command.payment.payment_id, command.payment.amount)
