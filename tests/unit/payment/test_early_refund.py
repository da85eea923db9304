"""Tests of refunds that are requested before the charge has settled, and of card validation."""

from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from dockyard.errors import InvalidRequestError
from payment.domain import (
    ChargeApproval,
    ChargeDecline,
    LedgerEntry,
    Payment,
    PaymentStatus,
    ProviderVerdict,
    apply_refund,
    apply_verdict,
    reverse,
    validate_payment,
)
from shop.money import Money

CHARGING = Payment(
    payment_id="pay_1",
    transaction_id="ord_1",
    step="charge",
    account_id="ada",
    amount=Money(4900, "EUR"),
    card="tok_slow",
    status=PaymentStatus.CHARGING,
    created_at=datetime(2026, 1, 31, tzinfo=UTC),
)
NON_REFUNDABLE_STATUSES = sorted(
    {
        PaymentStatus.DECLINED,
        PaymentStatus.VOIDING,
        PaymentStatus.VOIDED,
        PaymentStatus.REFUNDING,
        PaymentStatus.REFUNDED,
    }
)

verdicts = st.sampled_from([ChargeApproval("ch_1"), ChargeDecline("card-declined", "no")])


def account_balance(entries: list[LedgerEntry], account: str) -> int:
    return sum(entry.amount.minor_units * ((entry.debit == account) - (entry.credit == account)) for entry in entries)


def test_refund_requested_while_charging_leads_to_refunding() -> None:
    payment, entry = apply_verdict(reverse(CHARGING).payment, ChargeApproval("ch_1"))
    assert (payment.status, payment.provider_reference) == (PaymentStatus.REFUNDING, "ch_1")
    assert entry is not None, "the charge must be in the ledger even if it is refunded immediately"


def test_declined_charge_needs_no_refund() -> None:
    payment, entry = apply_verdict(reverse(CHARGING).payment, ChargeDecline("card-declined", "no"))
    assert (payment.status, entry) == (PaymentStatus.DECLINED, None)


def test_reversing_a_charged_payment_starts_the_refund() -> None:
    assert reverse(replace(CHARGING, status=PaymentStatus.CHARGED)).payment.status is PaymentStatus.REFUNDING


@pytest.mark.parametrize("status", NON_REFUNDABLE_STATUSES)
def test_repeated_reversal_changes_nothing(status: PaymentStatus) -> None:
    payment = replace(CHARGING, status=status)
    assert reverse(payment).payment == payment


@given(verdict=verdicts, refund_early=st.booleans(), refund_late=st.booleans(), amount=st.integers(1, 10**12))
def test_ledger_balances_for_every_payment_outcome(
    verdict: ProviderVerdict, refund_early: bool, refund_late: bool, amount: int
) -> None:
    payment = replace(CHARGING, amount=Money(amount, "EUR"))
    entries: list[LedgerEntry] = []
    payment, entry = apply_verdict(reverse(payment).payment if refund_early else payment, verdict)
    entries += [entry] if entry else []
    payment = reverse(payment).payment if refund_late else payment
    if payment.status is PaymentStatus.REFUNDING:
        payment, refund_entry = apply_refund(payment)
        entries += [refund_entry] if refund_entry else []
    assert account_balance(entries, "customer:ada") == -account_balance(entries, "merchant")
    assert account_balance(entries, "customer:ada") == (amount if payment.status is PaymentStatus.CHARGED else 0)


@pytest.mark.parametrize("text", ["", "x" * 251, "ada\0", "ada\nlovelace", "\x7f"])
def test_malformed_or_overlong_card_is_invalid(text: str) -> None:
    with pytest.raises(InvalidRequestError, match="card"):
        validate_payment(replace(CHARGING, card=text))
