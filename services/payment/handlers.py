"""Batch handlers for the database transactions before (begin) and after (settle) a call to the payment provider.

The provider is never called inside a transaction. If a process crashes or a response is lost between the two, a retry
or the recovery task resumes the payment. That is safe because the payment id is the idempotency key at the provider.

Both transactions store final results in the idempotency records (the barrier) and publish the deferred events for them.
"""

from collections.abc import Sequence
from typing import Any

import msgspec
from msgspec.structs import replace

from dockyard.errors import DockyardError, RejectedError
from dockyard.participant.barrier import BarrierKey, BarrierVerdict, FirstAttemptVerdict, InProgressVerdict
from dockyard.participant.commands import batch_key
from dockyard.participant.stored_results import (
    StoredResult,
    rejection_result,
    result_from_claim,
    should_store,
    to_outcome,
)
from dockyard.participant.unit_of_work import UnitOfWorkFactory
from payment import domain
from payment.commands import (
    BeginCapture,
    BeginCharge,
    BeginCommand,
    BeginRefundOrVoid,
    OpenAccount,
    SettleCapture,
    SettleCharge,
    SettleCommand,
    SettleRefund,
    SettleVoid,
    settle_key,
)
from payment.domain import (
    ChargeDecline,
    LedgerEntry,
    OutcomeWithoutProviderCall,
    Payment,
    PaymentStatus,
    PaymentTransitionDecision,
)
from payment.ports import NewPayment, UnitOfWork
from shop.money import Money


class PaymentCommandResult(msgspec.Struct, frozen=True):
    """Result of a payment command. The fields are empty if there was nothing to refund or capture."""

    payment_id: str = ""
    amount: Money | None = None


class NeedsProviderCallOutcome(msgspec.Struct, frozen=True):
    """Outcome of a payment command that has no result yet because the payment provider must be called."""

    payment: Payment


BeginOutcome = PaymentCommandResult | NeedsProviderCallOutcome | DockyardError


class _BeginCommandPlan(msgspec.Struct, frozen=True):
    """The plan for a payment command before any call to the provider: its outcome and the rows to write.

    `payment` is updated, `new_payment` is inserted, and `account` is created or renamed.
    """

    outcome: StoredResult[PaymentCommandResult] | NeedsProviderCallOutcome | DockyardError
    payment: Payment | None = None
    new_payment: NewPayment | None = None
    account: OpenAccount | None = None
    publish_result: bool = False


_decode_result = msgspec.json.Decoder(StoredResult[PaymentCommandResult]).decode
EMPTY_RESULT = StoredResult(PaymentCommandResult())
NOT_A_CHARGE = StoredResult[Any](code="not-a-charge", message="this transaction and step have no charge to refund")
ALREADY_COMPENSATED = StoredResult[Any](code="already-compensated", message="the charge was already compensated")
# Results for the decision outcomes other than DONE.
RESULT_BY_OUTCOME = {
    OutcomeWithoutProviderCall.NO_OP: EMPTY_RESULT,
    OutcomeWithoutProviderCall.ALREADY_COMPENSATED: ALREADY_COMPENSATED,
}


class PaymentCommandHandlers:
    """Handlers that record a batch of payment commands, or the provider's results, in one database transaction."""

    def __init__(self, units: UnitOfWorkFactory[Any]) -> None:
        self._units = units

    async def begin(self, commands: Sequence[BeginCommand]) -> Sequence[BeginOutcome]:
        """Record a batch of payment commands in one transaction before the provider call, waiting for row locks."""
        async with self._units.open() as unit:
            return await begin(unit, commands)

    async def begin_no_wait(self, commands: Sequence[BeginCommand]) -> Sequence[BeginOutcome]:
        """Record a batch of payment commands before the provider is called, without waiting for row locks.

        Raises:
            LockTimeoutError: If a row is locked.
        """
        async with self._units.open_no_wait() as unit:
            return await begin(unit, commands)

    async def settle(self, commands: Sequence[SettleCommand]) -> Sequence[PaymentCommandResult | DockyardError]:
        """Record the provider's results for a batch of payments in one transaction, waiting for row locks."""
        async with self._units.open() as unit:
            return await settle(unit, commands)

    async def settle_no_wait(self, commands: Sequence[SettleCommand]) -> Sequence[PaymentCommandResult | DockyardError]:
        """Record the provider's results for a batch of payments, without waiting for row locks.

        Raises:
            LockTimeoutError: If a row is locked.
        """
        async with self._units.open_no_wait() as unit:
            return await settle(unit, commands)


async def begin(unit: UnitOfWork, commands: Sequence[BeginCommand]) -> list[BeginOutcome]:
    """Deduplicate a batch of payment commands, and record their payments as pending before the provider is called.

    A command that needs no provider call, such as opening an account, is completed and its result is stored.

    Returns:
        For each command: its result, an error, or `NeedsProviderCallOutcome`.
    """
    claims = await unit.barrier.claim([command.claim_request for command in commands])
    claimed = [
        (command, claim, result_from_claim(claim, _decode_result, EMPTY_RESULT))
        for command, claim in zip(commands, claims, strict=True)
    ]
    keys = [batch_key(command) for command, claim, stored in claimed if stored is None and _has_payment(command, claim)]
    payments = await unit.payments.lock(keys)
    plans = [
        _BeginCommandPlan(stored)
        if stored is not None
        else _plan_command(command, claim, payments.get(batch_key(command)))
        for command, claim, stored in claimed
    ]
    await unit.payments.add([plan.new_payment for plan in plans if plan.new_payment])
    await unit.payments.save([plan.payment for plan in plans if plan.payment])
    # If a batch renames an account twice, the last name wins, as it would without batching.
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
        plan.outcome if isinstance(plan.outcome, NeedsProviderCallOutcome) else to_outcome(plan.outcome)
        for plan in plans
    ]


def _has_payment(command: BeginCommand, claim: BarrierVerdict) -> bool:
    """Return True if a payment row may already exist for the command. A first charge attempt has none."""
    match command:
        case BeginCharge():
            return isinstance(claim, InProgressVerdict)
        case BeginCapture() | BeginRefundOrVoid():
            return isinstance(claim, FirstAttemptVerdict | InProgressVerdict)
        case OpenAccount():
            return False


def _plan_command(command: BeginCommand, claim: BarrierVerdict, existing: Payment | None) -> _BeginCommandPlan:
    match command:
        case OpenAccount():
            return _BeginCommandPlan(StoredResult(PaymentCommandResult()), account=command)
        case BeginCharge(payment=payment) if existing is None:
            lease_ms = command.lease_ms if payment.status is PaymentStatus.AUTHORISING else None
            return _BeginCommandPlan(NeedsProviderCallOutcome(payment), new_payment=NewPayment(payment, lease_ms))
        case BeginCharge(payment=payment):
            assert existing is not None
            return _plan_from_decision(existing, domain.retry_charge(existing), publish_result=payment.publish_result)
        case BeginCapture():
            try:
                decision = domain.confirm(existing)
            except RejectedError as error:
                return _BeginCommandPlan(rejection_result(error))
            return _plan_from_decision(existing, decision)
        case BeginRefundOrVoid() if existing is None:
            # The action left no payment, or its record may have been purged. Either way there is nothing to refund.
            return _BeginCommandPlan(NOT_A_CHARGE if isinstance(claim, FirstAttemptVerdict) else EMPTY_RESULT)
        case BeginRefundOrVoid(publish_result=publish_result):
            assert existing is not None
            return _plan_from_decision(existing, domain.reverse(existing), publish_result=publish_result)


def _plan_from_decision(
    existing: Payment | None, decision: PaymentTransitionDecision, *, publish_result: bool = False
) -> _BeginCommandPlan:
    """Convert the decision on a payment command to a plan with either a final result or a required provider call.

    `publish_result` marks a pending payment so that its outcome is published as an event.
    """
    if decision.outcome is not None:
        return _BeginCommandPlan(
            RESULT_BY_OUTCOME.get(decision.outcome) or _success_result(decision.payment),
            publish_result=decision.payment.publish_result,
        )
    updated = replace(decision.payment, publish_result=decision.payment.publish_result or publish_result)
    return _BeginCommandPlan(NeedsProviderCallOutcome(updated), updated if updated != existing else None)


async def settle(unit: UnitOfWork, commands: Sequence[SettleCommand]) -> list[PaymentCommandResult | DockyardError]:
    """Apply the provider's results to the payments, post the ledger entries, and store each command's result."""
    payments = await unit.payments.lock({settle_key(command) for command in commands})
    originals = [payments[settle_key(command)] for command in commands]
    changes = [_apply_settlement(command, payment) for command, payment in zip(commands, originals, strict=True)]
    # A payment that is already settled is unchanged and is not written again.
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
    """Apply the provider's result to a payment, and return the updated payment and any ledger entry."""
    match command:
        case SettleCharge(verdict=verdict):
            return domain.apply_verdict(payment, verdict)
        case SettleCapture():
            return domain.apply_capture(payment)
        case SettleVoid():
            return domain.apply_void(payment), None
        case SettleRefund():
            return domain.apply_refund(payment)


def _settlement_result(command: SettleCommand, payment: Payment) -> StoredResult[PaymentCommandResult]:
    if not isinstance(command, SettleCharge):
        return _success_result(payment)
    if payment.decline_code:
        message = command.verdict.message if isinstance(command.verdict, ChargeDecline) else ""
        return StoredResult(code=payment.decline_code, message=message or "the card was declined")
    return ALREADY_COMPENSATED if domain.was_never_authorised(payment) else _success_result(payment)


async def _record_results(
    unit: UnitOfWork, results: Sequence[tuple[BarrierKey, StoredResult[PaymentCommandResult], bool]]
) -> None:
    """Store the results of payment commands for replay to duplicates, and publish the flagged ones as events."""
    await unit.barrier.store_results([(key, msgspec.json.encode(result)) for key, result, _ in results])
    await unit.publisher.publish_deferred(
        [(key, _to_event_outcome(result)) for key, result, publish_result in results if publish_result]
    )


def _to_event_outcome(result: StoredResult[PaymentCommandResult]) -> str | RejectedError:
    """Return what a payment's result event reports: the payment id on success, or the rejection on failure."""
    return result.done.payment_id if result.done else RejectedError(result.message, code=result.code)


def _success_result(payment: Payment) -> StoredResult[PaymentCommandResult]:
    return StoredResult(PaymentCommandResult(payment.payment_id, payment.amount))


async def prepare(unit: UnitOfWork, command: BeginCommand) -> tuple[PaymentCommandResult | DockyardError, bool]:
    """Mark an authorised payment as capturing, in the database transaction that two-phase commit will prepare.

    Returns:
        The command's outcome, and True if the payment changed, so that there is something to prepare.
    """
    payment = (await unit.payments.lock([batch_key(command)])).get(batch_key(command))
    assert payment is not None, f"{command.claim_request.key} has a result but no payment"
    decision = domain.prepare(payment)
    is_new = decision.payment != payment
    await unit.payments.save([decision.payment] if is_new else [])
    return to_outcome(
        ALREADY_COMPENSATED
        if decision.outcome is OutcomeWithoutProviderCall.ALREADY_COMPENSATED
        else _success_result(payment)
    ), is_new


def build_prepared_result(command: BeginCommand) -> PaymentCommandResult:
    """Build the result for a retried card charge that an earlier attempt already prepared for two-phase commit."""
    assert isinstance(command, BeginCharge), "only charges are prepared"
    return PaymentCommandResult(command.payment.payment_id, command.payment.amount)
