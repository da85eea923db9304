"""Tests of charges and refunds with a payment provider that fails, responds slowly or loses responses."""

import asyncio
from collections.abc import Coroutine

import pytest
from msgspec.structs import replace

from dockyard.errors import (
    DockyardError,
    InDoubtError,
    InvalidRequestError,
    NotFoundError,
    RejectedError,
    UnavailableError,
)
from dockyard.participant.barrier import BarrierKey, Operation
from payment.commands import SettleCharge, build_charge_command, build_refund_command
from payment.domain import ChargeApproval, Payment, ProviderVerdict, derive_payment_id
from payment.handlers import PaymentCommandResult
from payment.payment_flow import RECOVERY_PAGE_SIZE, REJECTION_BACKOFF_SECONDS
from shop.money import Money
from tests.conftest import DatabaseFactory
from tests.integration.payment.harness import (
    PRICE,
    FakePaymentProvider,
    InstantSleepClock,
    PaymentHarness,
    open_payment,
)

RESULT = PaymentCommandResult(derive_payment_id("t1", "charge"), PRICE)
CHARGE_CALL = f"charge {RESULT.payment_id}"
REFUND_CALL = f"refund {RESULT.payment_id}"
RECOVERY_MIN_AGE_SECONDS = 10.0


async def charged_totals(payments: PaymentHarness, provider: FakePaymentProvider) -> tuple[int, int]:
    """Assert that the ledger sums to zero, and return the customer's balance and the provider's net charge count."""
    ledger = await payments.ledger()
    assert sum(ledger.values()) == 0
    return ledger.get("customer:ada", 0), sum(provider.net_charges.values())


async def outcome_code(task: asyncio.Task[PaymentCommandResult]) -> str:
    try:
        return "done" if (await task).payment_id else "nothing"
    except DockyardError as error:
        return error.code


async def describe_outcome(operation: Coroutine[None, None, PaymentCommandResult]) -> str:
    """Await a payment operation and return "done", "nothing" if it had no effect, or its error's class and code."""
    try:
        return "done" if (await operation).payment_id else "nothing"
    except DockyardError as error:
        return f"{type(error).__name__} {error.code}"


async def test_concurrent_duplicate_charges_call_the_provider_once(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    provider.gate.clear()
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(payments.charge("t1")) for _ in range(5)]
        await provider.wait_for_call(CHARGE_CALL)
        provider.gate.set()
    assert {task.result() for task in tasks} == {RESULT}
    assert provider.calls[CHARGE_CALL] == 1
    assert await charged_totals(payments, provider) == (4900, 1)


async def test_resuming_a_settled_payment_does_not_call_the_provider(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    await begin_charge(payments, "t1")
    payments.clock.advance(RECOVERY_MIN_AGE_SECONDS + 1)
    unfinished = await payments.queries.list_unfinished(payments.clock.now(), None, 1)
    assert await payments.charge("t1") == RESULT
    await payments.flow.resume(unfinished[0], is_retry=True)
    assert provider.calls[CHARGE_CALL] == 1
    assert await payments.refund("t1") == RESULT
    await payments.flow.resume(replace(unfinished[0], refund_requested=True))
    assert (provider.calls[CHARGE_CALL], provider.calls[REFUND_CALL]) == (1, 1)


async def test_retry_joins_the_charge_of_a_cancelled_caller(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    provider.gate.clear()
    async with asyncio.TaskGroup() as group:
        cancelled_task = group.create_task(payments.charge("t1"))
        await provider.wait_for_call(CHARGE_CALL)
        cancelled_task.cancel()
        retry_task = group.create_task(payments.charge("t1"))
        provider.gate.set()
    assert retry_task.result() == RESULT
    assert (cancelled_task.cancelled(), provider.calls[CHARGE_CALL]) == (True, 1)


async def test_retry_after_lost_response_charges_once(payments: PaymentHarness, provider: FakePaymentProvider) -> None:
    provider.errors_after.append(InDoubtError("lost"))
    with pytest.raises(InDoubtError):
        await payments.charge("t1")
    assert await payments.charge("t1") == RESULT
    assert provider.calls[CHARGE_CALL] == 2
    assert await charged_totals(payments, provider) == (4900, 1)


async def test_decline_is_final_and_replayed_with_its_reason(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    for _ in range(2):
        with pytest.raises(RejectedError, match="the issuer declined the card") as exc_info:
            await payments.charge("t1", "tok_declined")
        assert exc_info.value.code == "card-declined"
    assert provider.calls[CHARGE_CALL] == 1
    assert await charged_totals(payments, provider) == (0, 0)


async def test_unavailable_provider_is_reported_as_in_doubt(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    provider.errors_before.append(UnavailableError("down", code="provider-unreachable", retry_after_seconds=0.1))
    with pytest.raises(InDoubtError) as exc_info:
        await payments.charge("t1")
    assert (exc_info.value.code, exc_info.value.retry_after_seconds) == ("provider-unreachable", 0.1)
    assert await payments.charge("t1") == RESULT


async def test_charge_that_cannot_be_recorded_is_in_doubt(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    await payments.flow._settle_batcher.drain()  # a drained batcher raises UnavailableError
    assert (await describe_outcome(payments.charge("t1"))).startswith("InDoubtError")
    assert provider.net_charges[RESULT.payment_id] == 1


async def test_charge_past_its_deadline_is_not_started(payments: PaymentHarness, provider: FakePaymentProvider) -> None:
    with pytest.raises(UnavailableError, match="deadline"):
        await payments.pay(payments.build_payment("t1"), payments.clock.monotonic())
    with pytest.raises(NotFoundError):
        await payments.status("t1")
    assert not provider.calls


async def test_the_provider_is_called_with_the_commands_deadline(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    deadline_at = payments.clock.monotonic() + 3
    await payments.pay(payments.build_payment("t1"), deadline_at)
    assert provider.deadline == pytest.approx(deadline_at)


async def test_refund_waits_for_the_in_flight_charge(payments: PaymentHarness, provider: FakePaymentProvider) -> None:
    provider.gate.clear()
    async with asyncio.TaskGroup() as group:
        charge = group.create_task(payments.charge("t1"))
        await provider.wait_for_call(CHARGE_CALL)
        refund = group.create_task(payments.refund("t1"))
        provider.gate.set()
    assert (charge.result(), refund.result()) == (RESULT, RESULT)
    assert (provider.calls[CHARGE_CALL], provider.calls[REFUND_CALL]) == (1, 1)
    assert await charged_totals(payments, provider) == (0, 0)


async def test_refund_first_resolves_an_in_doubt_charge(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    provider.errors_after.append(InDoubtError("lost"))
    with pytest.raises(InDoubtError):
        await payments.charge("t1")
    assert await payments.refund("t1") == RESULT
    assert await charged_totals(payments, provider) == (0, 0)
    assert await payments.status("t1") == "refunded"


async def test_refund_of_an_in_doubt_decline_is_a_no_op(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    provider.errors_after.append(InDoubtError("lost"))
    with pytest.raises(InDoubtError):
        await payments.charge("t1", "tok_declined")
    assert await payments.refund("t1") == PaymentCommandResult()
    assert provider.calls[REFUND_CALL] == 0


async def test_retry_after_lost_response_refunds_once(payments: PaymentHarness, provider: FakePaymentProvider) -> None:
    await payments.charge("t1")
    provider.errors_after.append(InDoubtError("lost"))
    with pytest.raises(InDoubtError):
        await payments.refund("t1")
    assert await payments.status("t1") == "refunding"
    assert await payments.refund("t1") == await payments.refund("t1") == RESULT
    assert await charged_totals(payments, provider) == (0, 0)


async def test_charge_is_an_active_effect_until_the_refund_settles(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    """Check that the payment audit trail lists a charge as still in effect until its refund has completed.

    The evidence for an admin action is checked against the active effects.
    """
    await payments.charge("t1")
    provider.errors_before.append(InDoubtError("lost"))
    with pytest.raises(InDoubtError):
        await payments.refund("t1")
    assert [effect.description for effect in (await payments.queries.get_trail("t1")).active_effects] == [
        "card charged"
    ]
    await payments.refund("t1")
    assert (await payments.queries.get_trail("t1")).active_effects == []


async def test_early_refund_blocks_a_later_charge(payments: PaymentHarness, provider: FakePaymentProvider) -> None:
    assert await payments.refund("t1") == PaymentCommandResult()
    with pytest.raises(RejectedError) as exc_info:
        await payments.charge("t1")
    assert exc_info.value.code == "already-compensated"
    assert not provider.calls


async def test_invalid_payment_does_not_reach_the_provider(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    payment = payments.build_payment("t1")
    for invalid in (
        replace(payment, amount=Money(0, "EUR")),
        replace(payment, account_id=""),
        replace(payment, card="x" * 251),
    ):
        with pytest.raises(InvalidRequestError):
            await payments.pay(invalid)
    assert not provider.calls


async def test_rejection_is_a_decline_unless_an_earlier_attempt_is_in_doubt(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    rejection = RejectedError("403", code="provider-rejected")
    provider.errors_before.append(rejection)
    with pytest.raises(RejectedError) as exc_info:
        await payments.charge("t1")
    assert (exc_info.value.code, await payments.status("t1")) == ("provider-rejected", "declined")
    provider.errors_after.append(InDoubtError("lost"))
    assert await describe_outcome(payments.charge("t2")) == "InDoubtError in-doubt"
    provider.errors_before.append(rejection)
    assert await describe_outcome(payments.charge("t2")) == "ManualActionRequiredError provider-rejected"
    assert await payments.status("t2") == "charging"
    assert await payments.charge("t2") == PaymentCommandResult(derive_payment_id("t2", "charge"), PRICE)


async def test_rejected_refund_stays_pending(payments: PaymentHarness, provider: FakePaymentProvider) -> None:
    await payments.charge("t1")
    provider.errors_before.append(RejectedError("404", code="provider-rejected"))
    assert await describe_outcome(payments.refund("t1")) == "ManualActionRequiredError provider-rejected"
    assert (provider.calls[REFUND_CALL], await payments.status("t1")) == (1, "refunding")
    assert await payments.refund("t1") == RESULT


async def test_rejected_refund_is_retried_with_backoff(payments: PaymentHarness, provider: FakePaymentProvider) -> None:
    await payments.charge("t1")
    provider.errors_before.extend([RejectedError("404", code="provider-rejected")] * 3)
    assert await describe_outcome(payments.refund("t1")) == "ManualActionRequiredError provider-rejected"
    call_counts = []
    for seconds in (1, 1, REJECTION_BACKOFF_SECONDS, REJECTION_BACKOFF_SECONDS, REJECTION_BACKOFF_SECONDS):
        payments.clock.advance(seconds)
        await payments.flow.recover_once(payments.queries, 0.0)
        call_counts.append(provider.calls[REFUND_CALL])
    assert call_counts == [2, 2, 3, 3, 4]
    assert await payments.status("t1") == "refunded"


async def begin_charge(payments: PaymentHarness, transaction_id: str, card: str = "tok_ok") -> None:
    """Store a payment in the "charging" state without calling the provider, as a process that then crashes would."""
    await payments.handlers.begin([build_charge_command(payments.build_payment(transaction_id, card))])


async def test_recovery_finishes_payments_of_a_crashed_process(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    await begin_charge(payments, "charging")
    await begin_charge(payments, "declined", "tok_declined")
    await begin_charge(payments, "lost")
    await provider.charge(payments.build_payment("lost"))
    await payments.charge("refunding")
    await payments.handlers.begin([build_refund_command("refunding", "charge")])
    payments.clock.advance(RECOVERY_MIN_AGE_SECONDS + 1)
    await payments.flow.recover_once(payments.queries, RECOVERY_MIN_AGE_SECONDS)
    statuses = [
        await payments.status(transaction_id) for transaction_id in ("charging", "declined", "lost", "refunding")
    ]
    assert statuses == ["charged", "declined", "charged", "refunded"]
    assert await charged_totals(payments, provider) == (9800, 2)
    assert set(provider.calls.values()) <= {1, 2}


async def test_recovery_skips_recent_payments(payments: PaymentHarness, provider: FakePaymentProvider) -> None:
    await begin_charge(payments, "t1")
    await payments.flow.recover_once(payments.queries, RECOVERY_MIN_AGE_SECONDS)
    assert not provider.calls


async def test_failing_payment_does_not_block_recovery_of_others(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    for number in range(RECOVERY_PAGE_SIZE + 3):
        await begin_charge(payments, f"t{number}")
    payments.clock.advance(RECOVERY_MIN_AGE_SECONDS + 1)
    broken_id = derive_payment_id("t0", "charge")
    payments.flow._provider = FailOnePaymentProvider(provider, broken_id)
    await payments.flow.recover_once(payments.queries, RECOVERY_MIN_AGE_SECONDS)
    statuses = [await payments.status(f"t{number}") for number in range(RECOVERY_PAGE_SIZE + 3)]
    assert statuses == ["charging"] + ["charged"] * (RECOVERY_PAGE_SIZE + 2)


class FailOnePaymentProvider:
    """Test wrapper for a payment provider that simulates a bug by raising an unexpected exception for one payment."""

    def __init__(self, provider: FakePaymentProvider, payment_id: str) -> None:
        self._provider = provider
        self._payment_id = payment_id

    async def charge(self, payment: Payment) -> ProviderVerdict:
        if payment.payment_id == self._payment_id:
            raise ZeroDivisionError
        return await self._provider.charge(payment)

    async def authorise(self, payment: Payment) -> ProviderVerdict:
        return await self._provider.authorise(payment)

    async def capture(self, payment: Payment) -> None:
        await self._provider.capture(payment)

    async def void(self, payment: Payment) -> None:
        await self._provider.void(payment)

    async def refund(self, payment: Payment) -> None:
        await self._provider.refund(payment)


async def test_recovery_completes_a_refund_requested_while_charging(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    provider.errors_after.extend([InDoubtError("lost")] * 2)
    with pytest.raises(InDoubtError):
        await payments.charge("t1")
    with pytest.raises(InDoubtError):
        await payments.refund("t1")
    payments.clock.advance(RECOVERY_MIN_AGE_SECONDS + 1)
    await payments.flow.recover_once(payments.queries, RECOVERY_MIN_AGE_SECONDS)
    assert await payments.status("t1") == "refunded"
    assert await charged_totals(payments, provider) == (0, 0)


async def test_second_process_uses_the_same_idempotency_key(
    payments: PaymentHarness, make_database: DatabaseFactory, provider: FakePaymentProvider
) -> None:
    provider.gate.clear()
    async with asyncio.TaskGroup() as group:
        first_task = group.create_task(payments.charge("t1"))
        await provider.wait_for_call(CHARGE_CALL)
        async with open_payment(payments.url, provider, InstantSleepClock()) as replica:
            retry_task = group.create_task(replica.charge("t1"))
            await provider.wait_for_call(CHARGE_CALL, times=2)
            provider.gate.set()
            assert await retry_task == RESULT
        assert await first_task == RESULT
    assert await charged_totals(payments, provider) == (4900, 1)


async def test_concurrent_charge_and_refund_net_to_zero(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(payments.charge(f"t{number}")) for number in range(40)]
        tasks += [group.create_task(payments.refund(f"t{number}")) for number in range(40)]
        outcomes = {await outcome_code(task) for task in tasks}
    assert outcomes <= {"done", "nothing", "already-compensated"}
    assert await charged_totals(payments, provider) == (0, 0)


async def test_charge_settled_by_another_process_returns_its_result(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    provider.gate.clear()
    async with asyncio.TaskGroup() as group:
        charge_task = group.create_task(payments.charge("t1"))
        await provider.wait_for_call(CHARGE_CALL)
        key = BarrierKey("t1", "charge", Operation.DO)
        await payments.handlers.settle(
            [SettleCharge(key, payments.build_payment("t1"), ChargeApproval(f"ch_{RESULT.payment_id}"))]
        )
        provider.gate.set()
    assert charge_task.result() == RESULT
    assert await charged_totals(payments, provider) == (4900, 1)
