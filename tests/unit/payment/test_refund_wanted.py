"""Money that is wanted back before it is known whether it was taken, and what may be asked for at all."""

from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from libs.kernel.errors import Invalid
from libs.kernel.money import Money
from services.payment.domain import (
    Charged,
    Declined,
    LedgerEntry,
    Payment,
    Status,
    Verdict,
    checked,
    judged,
    refunded,
    take_back,
)

CHARGING = Payment(
    payment_id="pay_1",
    transaction_id="ord_1",
    step="charge",
    account_id="ada",
    amount=Money(4900, "EUR"),
    card="tok_slow",
    status=Status.CHARGING,
    created_at=datetime(2026, 1, 31, tzinfo=UTC),
)
HOLDS_NOTHING = sorted({Status.DECLINED, Status.VOIDING, Status.VOIDED, Status.REFUNDING, Status.REFUNDED})

verdicts = st.sampled_from([Charged("ch_1"), Declined("card-declined", "no")])


def sum_of(entries: list[LedgerEntry], account: str) -> int:
    return sum(entry.amount.minor_units * ((entry.debit == account) - (entry.credit == account)) for entry in entries)


def test_money_wanted_back_too_early_goes_straight_on_to_its_refund() -> None:
    payment, entry = judged(take_back(CHARGING).payment, Charged("ch_1"))
    assert (payment.status, payment.provider_reference) == (Status.REFUNDING, "ch_1")
    assert entry is not None, "what was taken is in the ledger, however short"


def test_money_that_was_never_taken_needs_no_refund() -> None:
    payment, entry = judged(take_back(CHARGING).payment, Declined("card-declined", "no"))
    assert (payment.status, entry) == (Status.DECLINED, None)


def test_money_that_was_taken_is_given_back_at_once() -> None:
    assert take_back(replace(CHARGING, status=Status.CHARGED)).payment.status is Status.REFUNDING


@pytest.mark.parametrize("status", HOLDS_NOTHING)
def test_asking_again_for_the_money_changes_nothing(status: Status) -> None:
    payment = replace(CHARGING, status=status)
    assert take_back(payment).payment == payment


@given(verdict=verdicts, early=st.booleans(), late=st.booleans(), amount=st.integers(1, 10**12))
def test_however_a_payment_ends_nothing_appears_and_nothing_is_lost(
    verdict: Verdict, early: bool, late: bool, amount: int
) -> None:
    payment = replace(CHARGING, amount=Money(amount, "EUR"))
    entries: list[LedgerEntry] = []
    payment, entry = judged(take_back(payment).payment if early else payment, verdict)
    entries += [entry] if entry else []
    payment = take_back(payment).payment if late else payment
    if payment.status is Status.REFUNDING:
        payment, back = refunded(payment)
        entries += [back] if back else []
    assert sum_of(entries, "customer:ada") == -sum_of(entries, "merchant")
    assert sum_of(entries, "customer:ada") == (amount if payment.status is Status.CHARGED else 0)


@pytest.mark.parametrize("text", ["", "x" * 251, "ada\0", "ada\nlovelace", "\x7f"])
def test_what_cannot_be_read_or_goes_on_for_too_long_is_refused(text: str) -> None:
    with pytest.raises(Invalid, match="card"):
        checked(replace(CHARGING, card=text))
