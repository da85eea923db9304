"""The two transactions around a call to the card processor, each in batches: begin it, and settle what it said.

The processor is never called inside a transaction. What was begun and not settled, because a process died or the
answer was lost, is carried on by whoever asks again: the payment's id is the key the processor knows it by.

In either, what is answered is kept, and said to those it is owed to.
"""

from collections.abc import Sequence
from typing import Any

import msgspec
from msgspec.structs import replace

from libs.kernel.errors import DockyardError, RejectedError
from libs.kernel.money import Money
from libs.participant.barrier import BarrierKey, ClaimResult, FirstAttempt, InProgress
from libs.participant.commands import batch_key
from libs.participant.results import StoredResult, rejection_result, result_from_claim, should_store, to_outcome
from libs.participant.unit_of_work import UnitOfWorkFactory
from services.payment import domain
from services.payment.commands import (
    BeginCapture,
    BeginCharge,
    BeginCommand,
    BeginRefund,
    OpenAccount,
    SettleCapture,
    SettleCharge,
    SettleCommand,
    SettleRefund,
    SettleVoid,
    settle_key,
)
from services.payment.domain import ChargeDecline, DecisionOutcome, LedgerEntry, Payment, PaymentDecision, PaymentStatus
from services.payment.ports import NewPayment, UnitOfWork


class PaymentResult(msgspec.Struct, frozen=True):
    """The answer; empty where there was nothing to take back, or nothing left to confirm."""

    payment_id: str = ""
    amount: Money | None = None


class ProviderCallRequired(msgspec.Struct, frozen=True):
    """The processor has to be asked about this payment before there is an answer."""

    payment: Payment


BeginOutcome = PaymentResult | ProviderCallRequired | DockyardError


class _BeginPlan(msgspec.Struct, frozen=True):
    """What becomes of one command: `payment` and `account` are to be written down, the first as `new` or changed."""

    outcome: StoredResult[PaymentResult] | ProviderCallRequired | DockyardError
    payment: Payment | None = None
    new_payment: NewPayment | None = None
    account: OpenAccount | None = None
    publish_result: bool = False


_decode_result = msgspec.json.Decoder(StoredResult[PaymentResult]).decode
EMPTY_RESULT = StoredResult(PaymentResult())
NOT_A_CHARGE = StoredResult[Any](code="not-a-charge", message="what was done under this key charged nobody")
ALREADY_COMPENSATED = StoredResult[Any](code="already-compensated", message="it was undone before it was done")
# What else a decision may say than that it is done.
RESULT_BY_OUTCOME = {DecisionOutcome.NO_OP: EMPTY_RESULT, DecisionOutcome.ALREADY_COMPENSATED: ALREADY_COMPENSATED}


class PaymentHandlers:
    def __init__(self, units: UnitOfWorkFactory[Any]) -> None:
        self._units = units

    async def begin(self, commands: Sequence[BeginCommand]) -> Sequence[BeginOutcome]:
        """Claims each effect and writes down what is about to be asked of the processor."""
        async with self._units.open() as unit:
            return await begin(unit, commands)

    async def begin_no_wait(self, commands: Sequence[BeginCommand]) -> Sequence[BeginOutcome]:
        """The same; Locked where it would have to wait for somebody else."""
        async with self._units.open_no_wait() as unit:
            return await begin(unit, commands)

    async def settle(self, commands: Sequence[SettleCommand]) -> Sequence[PaymentResult | DockyardError]:
        """Writes down what the processor said, moves the money in the ledger, and keeps the answer."""
        async with self._units.open() as unit:
            return await settle(unit, commands)

    async def settle_no_wait(self, commands: Sequence[SettleCommand]) -> Sequence[PaymentResult | DockyardError]:
        """The same; Locked where it would have to wait for somebody else."""
        async with self._units.open_no_wait() as unit:
            return await settle(unit, commands)


async def begin(unit: UnitOfWork, commands: Sequence[BeginCommand]) -> list[BeginOutcome]:
    claims = await unit.barrier.claim([command.claim_request for command in commands])
    claimed = [
        (command, claim, result_from_claim(claim, _decode_result, EMPTY_RESULT))
        for command, claim in zip(commands, claims, strict=True)
    ]
    keys = [batch_key(command) for command, claim, stored in claimed if stored is None and _has_payment(command, claim)]
    payments = await unit.payments.lock(keys)
    plans = [
        _BeginPlan(stored) if stored is not None else _plan_command(command, claim, payments.get(batch_key(command)))
        for command, claim, stored in claimed
    ]
    await unit.payments.add([plan.new_payment for plan in plans if plan.new_payment])
    await unit.payments.save([plan.payment for plan in plans if plan.payment])
    # The last of a batch names the account, as if they had come one by one.
    await unit.payments.upsert_accounts({plan.account.account_id: plan.account.name for plan in plans if plan.account})
    await _record_results(
        unit,
        [
            (command.claim_request.key, plan.outcome, plan.publish_result)
            for (command, claim, _), plan in zip(claimed, plans, strict=True)
            if isinstance(plan.outcome, StoredResult) and should_store(claim, plan.outcome)
        ],
    )
    return [
        plan.outcome if isinstance(plan.outcome, ProviderCallRequired) else to_outcome(plan.outcome) for plan in plans
    ]


def _has_payment(command: BeginCommand, claim: ClaimResult) -> bool:
    """Whether an earlier transaction may have written a payment for this effect; a first charge has none."""
    match command:
        case BeginCharge():
            return isinstance(claim, InProgress)
        case BeginCapture() | BeginRefund():
            return isinstance(claim, FirstAttempt | InProgress)
        case OpenAccount():
            return False


def _plan_command(command: BeginCommand, claim: ClaimResult, existing: Payment | None) -> _BeginPlan:
    match command:
        case OpenAccount():
            return _BeginPlan(StoredResult(PaymentResult()), account=command)
        case BeginCharge(payment=payment) if existing is None:
            lease_ms = command.lease_ms if payment.status is PaymentStatus.AUTHORISING else None
            return _BeginPlan(ProviderCallRequired(payment), new_payment=NewPayment(payment, lease_ms))
        case BeginCharge(payment=payment):
            assert existing is not None
            return _plan_from_decision(existing, domain.retry_charge(existing), publish_result=payment.publish_result)
        case BeginCapture():
            try:
                decision = domain.confirm(existing)
            except RejectedError as error:
                return _BeginPlan(rejection_result(error))
            return _plan_from_decision(existing, decision)
        case BeginRefund() if existing is None:
            # What may have been done long ago and left no payment charged nobody either.
            return _BeginPlan(NOT_A_CHARGE if isinstance(claim, FirstAttempt) else EMPTY_RESULT)
        case BeginRefund(publish_result=publish_result):
            assert existing is not None
            return _plan_from_decision(existing, domain.reverse(existing), publish_result=publish_result)


def _plan_from_decision(
    existing: Payment | None, decision: PaymentDecision, *, publish_result: bool = False
) -> _BeginPlan:
    """The answer, or whom to ask about; `publish_result`: from now on somebody waits to be told."""
    if decision.outcome is not None:
        return _BeginPlan(
            RESULT_BY_OUTCOME.get(decision.outcome) or _success_result(decision.payment),
            publish_result=decision.payment.publish_result,
        )
    updated = replace(decision.payment, publish_result=decision.payment.publish_result or publish_result)
    return _BeginPlan(ProviderCallRequired(updated), updated if updated != existing else None)


async def settle(unit: UnitOfWork, commands: Sequence[SettleCommand]) -> list[PaymentResult | DockyardError]:
    payments = await unit.payments.lock({settle_key(command) for command in commands})
    originals = [payments[settle_key(command)] for command in commands]
    changes = [_apply_settlement(command, payment) for command, payment in zip(commands, originals, strict=True)]
    # One that is further on already only answers.
    await unit.payments.save(
        [updated for original, (updated, _) in zip(originals, changes, strict=True) if updated != original]
    )
    await unit.payments.post_entries([entry for _, entry in changes if entry])
    results = [_settlement_result(command, updated) for command, (updated, _) in zip(commands, changes, strict=True)]
    await _record_results(
        unit,
        [
            (command.key, result, updated.publish_result)
            for command, result, (updated, _) in zip(commands, results, changes, strict=True)
        ],
    )
    return [to_outcome(result) for result in results]


def _apply_settlement(command: SettleCommand, payment: Payment) -> tuple[Payment, LedgerEntry | None]:
    """What the processor said makes of the payment, and adds to the ledger."""
    match command:
        case SettleCharge(verdict=verdict):
            return domain.apply_verdict(payment, verdict)
        case SettleCapture():
            return domain.apply_capture(payment)
        case SettleVoid():
            return domain.apply_void(payment), None
        case SettleRefund():
            return domain.apply_refund(payment)


def _settlement_result(command: SettleCommand, payment: Payment) -> StoredResult[PaymentResult]:
    if not isinstance(command, SettleCharge):
        return _success_result(payment)
    if payment.decline_code:
        message = command.verdict.message if isinstance(command.verdict, ChargeDecline) else ""
        return StoredResult(code=payment.decline_code, message=message or "the card was declined")
    return ALREADY_COMPENSATED if domain.was_never_authorised(payment) else _success_result(payment)


async def _record_results(
    unit: UnitOfWork, results: Sequence[tuple[BarrierKey, StoredResult[PaymentResult], bool]]
) -> None:
    """Keeps each answer, and says it where somebody waits for it."""
    await unit.barrier.store_results([(key, msgspec.json.encode(result)) for key, result, _ in results])
    await unit.publisher.publish_deferred(
        [(key, _to_event_outcome(result)) for key, result, publish_result in results if publish_result]
    )


def _to_event_outcome(result: StoredResult[PaymentResult]) -> str | RejectedError:
    """The payment's id, or why there is none."""
    return result.done.payment_id if result.done else RejectedError(result.message, code=result.code)


def _success_result(payment: Payment) -> StoredResult[PaymentResult]:
    return StoredResult(PaymentResult(payment.payment_id, payment.amount))


async def prepare(unit: UnitOfWork, command: BeginCommand) -> tuple[PaymentResult | DockyardError, bool]:
    """Goes from authorised to capturing; the outcome, and whether there is now something to prepare."""
    payment = (await unit.payments.lock([batch_key(command)])).get(batch_key(command))
    assert payment is not None, f"{command.claim_request.key} was answered and has no payment"
    decision = domain.prepare(payment)
    is_new = decision.payment != payment
    await unit.payments.save([decision.payment] if is_new else [])
    return to_outcome(
        ALREADY_COMPENSATED if decision.outcome is DecisionOutcome.ALREADY_COMPENSATED else _success_result(payment)
    ), is_new


def build_prepared_result(command: BeginCommand) -> PaymentResult:
    """The answer to a charge that an earlier try has prepared."""
    assert isinstance(command, BeginCharge), "only charges are prepared"
    return PaymentResult(command.payment.payment_id, command.payment.amount)
