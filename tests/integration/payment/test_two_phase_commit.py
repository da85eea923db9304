"""Tests of charges under two-phase commit: prepare authorises the card, and commit captures."""

import pytest
from msgspec.structs import replace

from dockyard.errors import InDoubtError, RejectedError
from dockyard.participant.barrier import ExecutionMode
from dockyard.participant.transaction_outcome import TransactionOutcome
from payment.commands import build_charge_command
from payment.domain import Payment, PaymentStatus, derive_payment_id
from payment.handlers import PaymentCommandResult
from tests.integration.participant.harness import StubCoordinator
from tests.integration.payment.harness import PRICE, FakePaymentProvider, PaymentHarness
from tests.integration.payment.test_holds import LOST_RESPONSE, charged_totals, posting_memos

PREPARE = ExecutionMode.PREPARE
RESULT = PaymentCommandResult(derive_payment_id("t1", "charge"), PRICE)
CAPTURE_CALL = f"capture {RESULT.payment_id}"


async def prepare(
    payments: PaymentHarness, transaction_id: str = "t1", card: str = "tok_ok", lease_ms: int = 0
) -> PaymentCommandResult:
    return await payments.authorise(transaction_id, PREPARE, card, lease_ms)


async def prepared_ids(payments: PaymentHarness) -> list[str]:
    return list(await payments.prepared.list_overdue(0.0, 10))


async def test_prepare_authorises_and_commit_captures(payments: PaymentHarness, provider: FakePaymentProvider) -> None:
    assert await prepare(payments) == await prepare(payments) == RESULT
    assert (await payments.status("t1"), await prepared_ids(payments), await posting_memos(payments)) == (
        "authorised",
        ["t1"],
        [],
    )
    assert await payments.confirm("t1", mode=PREPARE) == await payments.confirm("t1", mode=PREPARE) == RESULT
    assert (await payments.status("t1"), provider.calls[CAPTURE_CALL]) == ("charged", 1)
    assert (await posting_memos(payments), await charged_totals(payments, provider)) == (["charge"], (4900, 1))
    assert await prepare(payments) == RESULT
    assert await prepared_ids(payments) == []


async def test_rollback_voids_the_authorisation(payments: PaymentHarness, provider: FakePaymentProvider) -> None:
    await prepare(payments)
    assert await payments.refund("t1", mode=PREPARE) == await payments.refund("t1", mode=PREPARE) == RESULT
    assert (await payments.status("t1"), await prepared_ids(payments)) == ("voided", [])
    assert (await posting_memos(payments), await charged_totals(payments, provider)) == ([], (0, 0))


async def test_duplicate_prepare_after_undo_is_rejected(payments: PaymentHarness) -> None:
    await prepare(payments)
    await payments.refund("t1", mode=PREPARE)
    with pytest.raises(RejectedError) as exc_info:
        await prepare(payments)
    assert exc_info.value.code == "already-compensated"
    assert await prepared_ids(payments) == []


async def test_decline_is_final_and_prepares_nothing(payments: PaymentHarness) -> None:
    for _ in range(2):
        with pytest.raises(RejectedError) as exc_info:
            await prepare(payments, card="tok_declined")
        assert exc_info.value.code == "card-declined"
    assert await prepared_ids(payments) == []
    assert await payments.refund("t1", mode=PREPARE) == PaymentCommandResult()


# Recovery from a crash between any two steps.


async def test_crash_during_authorisation_is_recovered(payments: PaymentHarness) -> None:
    await payments.handlers.begin([build_charge_command(_authorising_payment(payments), PREPARE, 60_000)])
    await payments.recover()
    assert (await payments.status("t1"), await prepared_ids(payments)) == ("authorised", [])
    assert await prepare(payments) == RESULT
    assert await prepared_ids(payments) == ["t1"]


async def test_crash_before_prepare_of_an_aborted_order_voids(
    payments: PaymentHarness,
) -> None:
    coordinator = StubCoordinator(TransactionOutcome.CANCEL)
    await payments.handlers.begin([build_charge_command(_authorising_payment(payments), PREPARE, 1)])
    await payments.recover()
    await payments.wait_for_expired_hold()
    assert (await payments.resolve_holds(coordinator), coordinator.requested_ids) == (1, ["t1"])
    assert await payments.status("t1") == "voided"


async def test_crash_between_commit_and_capture_is_recovered(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    await prepare(payments)
    await payments.prepared.commit("t1")
    assert await payments.status("t1") == "capturing"
    await payments.recover()
    assert await payments.status("t1") == "charged"
    assert await payments.confirm("t1", mode=PREPARE) == RESULT
    assert (provider.calls[CAPTURE_CALL], await charged_totals(payments, provider)) == (1, (4900, 1))


async def test_crash_between_rollback_and_void_is_recovered(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    await prepare(payments, lease_ms=1)
    await payments.prepared.roll_back("t1")
    await payments.wait_for_expired_hold()
    assert await payments.resolve_holds(StubCoordinator(TransactionOutcome.CANCEL)) == 1
    assert (await payments.status("t1"), await charged_totals(payments, provider)) == ("voided", (0, 0))


async def test_capture_with_lost_response_is_in_doubt_and_charges_once(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    await prepare(payments)
    provider.errors_after.extend(LOST_RESPONSE)
    with pytest.raises(InDoubtError):
        await payments.confirm("t1", mode=PREPARE)
    assert await payments.status("t1") == "capturing"
    assert await payments.confirm("t1", mode=PREPARE) == RESULT
    assert await charged_totals(payments, provider) == (4900, 1)


def _authorising_payment(payments: PaymentHarness) -> Payment:
    return replace(payments.build_payment("t1"), status=PaymentStatus.AUTHORISING)
