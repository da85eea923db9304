from datetime import UTC, datetime

import pytest
from msgspec.structs import replace

from dockyard.errors import InvalidRequestError, RejectedError
from payment.domain import (
    TRANSITIONS,
    AlreadyVoidedVerdict,
    ChargeApproval,
    ChargeDecline,
    Payment,
    PaymentStatus,
    apply_capture,
    apply_refund,
    apply_verdict,
    apply_void,
    confirm,
    derive_payment_id,
    reverse,
    transition,
    validate_payment,
)
from shop.money import Money

PAYMENT = Payment(
    derive_payment_id("ord_1", "charge"),
    "ord_1",
    "charge",
    "ada",
    Money(4900, "EUR"),
    "tok_ok",
    PaymentStatus.CHARGING,
    datetime(2026, 1, 31, tzinfo=UTC),
)


def test_charge_debits_customer_and_credits_merchant() -> None:
    payment, entry = apply_verdict(PAYMENT, ChargeApproval("ch_1"))
    assert (payment.status, payment.provider_reference) == (PaymentStatus.CHARGED, "ch_1")
    assert entry is not None
    assert (entry.debit, entry.credit, entry.amount) == ("customer:ada", "merchant", Money(4900, "EUR"))


def test_decline_creates_no_ledger_entry() -> None:
    payment, entry = apply_verdict(PAYMENT, ChargeDecline("card-declined", "no"))
    assert (payment.status, payment.decline_code, entry) == (PaymentStatus.DECLINED, "card-declined", None)


AUTHORISING = replace(PAYMENT, status=PaymentStatus.AUTHORISING)


def test_authorisation_creates_no_ledger_entry_until_captured() -> None:
    authorised, authorisation_entry = apply_verdict(AUTHORISING, ChargeApproval("ch_1"))
    assert (authorised.status, authorised.provider_reference, authorisation_entry) == (
        PaymentStatus.AUTHORISED,
        "ch_1",
        None,
    )
    payment, entry = apply_capture(confirm(authorised).payment)
    assert entry is not None
    assert (payment.status, entry.memo, entry.debit) == (PaymentStatus.CHARGED, "charge", "customer:ada")


def test_reversing_an_authorisation_voids_it() -> None:
    authorised, _ = apply_verdict(AUTHORISING, ChargeApproval("ch_1"))
    for payment in (AUTHORISING, authorised):
        assert apply_void(reverse(payment).payment).status is PaymentStatus.VOIDED


def test_reversal_during_capture_leads_to_refunding() -> None:
    authorised, _ = apply_verdict(AUTHORISING, ChargeApproval("ch_1"))
    payment, entry = apply_capture(reverse(confirm(authorised).payment).payment)
    assert entry is not None
    assert (payment.status, entry.memo) == (PaymentStatus.REFUNDING, "charge")


def test_authorisation_voided_by_provider_has_a_decline_code() -> None:
    payment, entry = apply_verdict(AUTHORISING, AlreadyVoidedVerdict())
    assert (payment.status, payment.decline_code, entry) == (PaymentStatus.VOIDED, "authorisation-voided", None)


@pytest.mark.parametrize("payment", [None, replace(PAYMENT, status=PaymentStatus.DECLINED)])
def test_missing_or_declined_payment_cannot_be_confirmed(payment: Payment | None) -> None:
    with pytest.raises(RejectedError) as exc_info:
        confirm(payment)
    assert exc_info.value.code == "hold-not-found"


def test_refund_entry_reverses_the_charge_entry() -> None:
    charged, charge = apply_verdict(PAYMENT, ChargeApproval("ch_1"))
    payment, refund = apply_refund(transition(charged, PaymentStatus.REFUNDING))
    assert payment.status is PaymentStatus.REFUNDED
    assert charge is not None and refund is not None
    assert (refund.debit, refund.credit, refund.amount) == (charge.credit, charge.debit, charge.amount)
    assert refund.entry_id != charge.entry_id


def test_transition_missing_from_the_table_raises() -> None:
    assert set(TRANSITIONS) == set(PaymentStatus)
    for before in PaymentStatus:
        payment = Payment(
            "pay_1", "ord_1", "charge", "ada", Money(1, "EUR"), "tok_ok", before, datetime(2026, 1, 31, tzinfo=UTC)
        )
        for after in PaymentStatus:
            if after in TRANSITIONS[before]:
                assert transition(payment, after).status is after
            else:
                with pytest.raises(AssertionError):
                    transition(payment, after)


def test_payment_id_is_deterministic_per_transaction_and_step() -> None:
    assert derive_payment_id("ord_1", "charge") == derive_payment_id("ord_1", "charge")
    assert derive_payment_id("ord_1", "charge") != derive_payment_id("ord_1", "tip")
    assert derive_payment_id("a", "bc") != derive_payment_id("ab", "c")


def test_zero_amount_is_invalid() -> None:
    with pytest.raises(InvalidRequestError, match="must be positive"):
        validate_payment(
            Payment(
                "pay_1", "ord_1", "charge", "ada", Money(0, "EUR"), "tok_ok", PaymentStatus.CHARGING, PAYMENT.created_at
            )
        )
