"""Tests of card holds in try-confirm-cancel (TCC): try authorises the card, confirm captures and cancel voids."""

import asyncio
from collections.abc import Awaitable

import pytest

from dockyard.errors import InDoubtError, RejectedError
from dockyard.participant.barrier import ExecutionMode
from payment.commands import build_capture_command, build_refund_command
from payment.domain import derive_payment_id
from payment.handlers import PaymentCommandResult
from tests.integration.payment.harness import PRICE, FakePaymentProvider, PaymentHarness

RESERVE = ExecutionMode.RESERVE
RESULT = PaymentCommandResult(derive_payment_id("t1", "charge"), PRICE)
AUTHORISE_CALL, CAPTURE_CALL, VOID_CALL = (
    f"{operation} {RESULT.payment_id}" for operation in ("authorise", "capture", "void")
)
LOST_RESPONSE = [InDoubtError("lost")]


async def charged_totals(payments: PaymentHarness, provider: FakePaymentProvider) -> tuple[int, int]:
    """Assert that the ledger sums to zero, and return the customer's balance and the provider's net charge count."""
    ledger = await payments.ledger()
    assert sum(ledger.values()) == 0
    return ledger.get("customer:ada", 0), sum(provider.net_charges.values())


async def posting_memos(payments: PaymentHarness) -> list[str]:
    return [posting.memo for posting in (await payments.queries.list_postings("ada", "", 10))[0]]


async def test_authorisation_creates_no_postings(payments: PaymentHarness, provider: FakePaymentProvider) -> None:
    assert await payments.authorise("t1") == await payments.authorise("t1") == RESULT
    assert (await payments.status("t1"), provider.calls[AUTHORISE_CALL]) == ("authorised", 1)
    assert (await posting_memos(payments), await charged_totals(payments, provider)) == ([], (0, 0))


async def test_authorisation_lease_uses_the_database_clock(
    payments: PaymentHarness,
) -> None:
    await payments.authorise("t1", lease_ms=90_000)
    await payments.charge("t2")
    leases = await payments.rows(
        "SELECT extract(epoch FROM lease_until - (SELECT created_at FROM barrier WHERE transaction_id = 't1'))::int"
        " FROM payments ORDER BY transaction_id"
    )
    assert [row[0] for row in leases] == [90, None]


async def test_a_confirmed_authorisation_is_captured_once(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    await payments.authorise("t1")
    assert await payments.confirm("t1") == await payments.confirm("t1", mode=RESERVE) == RESULT
    assert (await payments.status("t1"), provider.calls[CAPTURE_CALL]) == ("charged", 1)
    assert (await posting_memos(payments), await charged_totals(payments, provider)) == (["charge"], (4900, 1))


async def test_declined_authorisation_is_rejected_like_a_charge(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    for _ in range(2):
        with pytest.raises(RejectedError, match="the issuer declined the card") as decline_info:
            await payments.authorise("t1", card="tok_declined")
        assert decline_info.value.code == "card-declined"
    with pytest.raises(RejectedError) as confirm_info:
        await payments.confirm("t1")
    assert confirm_info.value.code == "hold-not-found"
    assert await payments.refund("t1", mode=RESERVE) == PaymentCommandResult()
    assert await payments.status("t1") == "declined"


async def test_voided_authorisation_is_never_charged(payments: PaymentHarness, provider: FakePaymentProvider) -> None:
    await payments.authorise("t1")
    assert await payments.refund("t1", mode=RESERVE) == await payments.refund("t1") == RESULT
    assert (await payments.status("t1"), provider.calls[VOID_CALL]) == ("voided", 1)
    assert (await posting_memos(payments), await charged_totals(payments, provider)) == ([], (0, 0))
    assert await payments.confirm("t1") == PaymentCommandResult()
    assert await payments.authorise("t1") == RESULT  # a duplicate gets the stored result and authorises nothing
    assert provider.calls[AUTHORISE_CALL] == 1


# Lost responses.


async def test_retry_after_lost_response_authorises_and_captures_once(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    for operation, status in (
        (payments.authorise, "authorised"),
        (payments.confirm, "charged"),
    ):
        provider.errors_after.append(InDoubtError("lost"))
        with pytest.raises(InDoubtError):
            await operation("t1")
        assert await operation("t1") == RESULT
        assert await payments.status("t1") == status
    assert await charged_totals(payments, provider) == (4900, 1)


async def test_in_doubt_authorisation_is_voided_without_a_retry(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    provider.errors_before.extend(LOST_RESPONSE)
    with pytest.raises(InDoubtError):
        await payments.authorise("t1")
    assert await payments.refund("t1", mode=RESERVE) == RESULT
    assert (await payments.status("t1"), provider.calls[AUTHORISE_CALL]) == ("voided", 1)
    with pytest.raises(RejectedError) as exc_info:
        await payments.authorise("t1")
    assert exc_info.value.code == "already-compensated"


async def test_confirm_first_resolves_an_in_doubt_authorisation(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    provider.errors_after.extend(LOST_RESPONSE)
    with pytest.raises(InDoubtError):
        await payments.authorise("t1")
    assert await payments.confirm("t1") == RESULT
    assert (await payments.status("t1"), await charged_totals(payments, provider)) == ("charged", (4900, 1))


async def test_authorisation_that_completes_after_its_void_is_rejected(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    provider.gate.clear()
    async with asyncio.TaskGroup() as group:
        authorise_task = group.create_task(_outcome_code(payments.authorise("t1")))
        await provider.wait_for_call(AUTHORISE_CALL)
        undo_task = group.create_task(payments.refund("t1", mode=RESERVE))
        await provider.wait_for_call(VOID_CALL)
        provider.gate.set()
    assert (authorise_task.result(), undo_task.result()) == ("already-compensated", RESULT)
    assert (await payments.status("t1"), await charged_totals(payments, provider)) == ("voided", (0, 0))


async def test_undo_during_capture_refunds(payments: PaymentHarness, provider: FakePaymentProvider) -> None:
    await payments.authorise("t1")
    provider.gate.clear()
    async with asyncio.TaskGroup() as group:
        confirm_task = group.create_task(payments.confirm("t1"))
        await provider.wait_for_call(CAPTURE_CALL)
        undo_task = group.create_task(payments.refund("t1"))
        provider.gate.set()
    assert (confirm_task.result(), undo_task.result()) == (RESULT, RESULT)
    assert provider.calls[CAPTURE_CALL] == 1
    assert (await payments.status("t1"), await charged_totals(payments, provider)) == ("refunded", (0, 0))


async def test_authorisation_voided_by_the_provider_is_rejected(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    provider.voids.add(RESULT.payment_id)
    for _ in range(2):
        with pytest.raises(RejectedError) as exc_info:
            await payments.authorise("t1")
        assert exc_info.value.code == "authorisation-voided"
    assert await payments.status("t1") == "voided"
    assert await payments.refund("t1") == PaymentCommandResult()


async def _outcome_code(operation: Awaitable[PaymentCommandResult]) -> str:
    try:
        await operation
    except RejectedError as error:
        return error.code
    return "done"


# Crash recovery.


async def test_recovery_finishes_an_authorisation(payments: PaymentHarness, provider: FakePaymentProvider) -> None:
    provider.errors_before.extend(LOST_RESPONSE)
    with pytest.raises(InDoubtError):
        await payments.authorise("t1")
    assert await payments.status("t1") == "authorising"
    await payments.recover()
    assert await payments.status("t1") == "authorised"
    assert await payments.authorise("t1") == RESULT
    assert await charged_totals(payments, provider) == (0, 0)


async def test_recovery_finishes_a_capture(payments: PaymentHarness, provider: FakePaymentProvider) -> None:
    await payments.authorise("t1")
    await payments.handlers.begin([build_capture_command("t1", "charge", RESERVE)])
    assert await payments.status("t1") == "capturing"
    await payments.recover()
    assert await payments.status("t1") == "charged"
    assert await payments.confirm("t1") == RESULT
    assert (provider.calls[CAPTURE_CALL], await charged_totals(payments, provider)) == (1, (4900, 1))


async def test_recovery_finishes_a_void(payments: PaymentHarness, provider: FakePaymentProvider) -> None:
    await payments.authorise("t1")
    await payments.handlers.begin([build_refund_command("t1", "charge", RESERVE)])
    assert await payments.status("t1") == "voiding"
    await payments.recover()
    assert await payments.status("t1") == "voided"
    assert await payments.refund("t1") == RESULT
    assert provider.calls[VOID_CALL] == 1


async def test_recovery_completes_a_refund_requested_during_capture(
    payments: PaymentHarness, provider: FakePaymentProvider
) -> None:
    await payments.authorise("t1")
    await payments.handlers.begin([build_capture_command("t1", "charge", RESERVE)])
    await payments.handlers.begin([build_refund_command("t1", "charge")])
    await payments.recover()
    assert (await payments.status("t1"), await charged_totals(payments, provider)) == ("refunded", (0, 0))
    assert await payments.refund("t1") == RESULT
