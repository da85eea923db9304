"""Tests of the payment statuses and their ledger entries."""

from collections import Counter
from collections.abc import Iterator
from itertools import pairwise

import pytest

from payment.domain import TRANSITIONS, LedgerEntry, PaymentStatus, derive_payment_id, transition


def histories(*path: PaymentStatus) -> Iterator[tuple[PaymentStatus, ...]]:
    """Yield every sequence of statuses that starts with `path`."""
    yield path
    for status in TRANSITIONS[path[-1]]:
        yield from histories(*path, status)


def test_the_customer_owes_the_amount_only_while_the_money_is_captured() -> None:
    every_history = [*histories(PaymentStatus.CHARGING), *histories(PaymentStatus.AUTHORISING)]
    assert {history[-1] for history in every_history} == set(PaymentStatus)
    for history in every_history:
        balances: Counter[str] = Counter()
        for entry in filter(
            None, (transition(before, after, "ada") for before, after in pairwise(history))
        ):
            balances.update({entry.debit: 1, entry.credit: -1})
        owed = int(history[-1] in {PaymentStatus.CHARGED, PaymentStatus.REFUNDING})
        assert balances == Counter({"customer:ada": owed, "merchant": -owed}), history


def test_a_payment_cannot_be_charged_twice() -> None:
    charge = LedgerEntry("charge", debit="customer:ada", credit="merchant")
    assert transition(PaymentStatus.CHARGING, PaymentStatus.CHARGED, "ada") == charge
    with pytest.raises(ValueError, match="charged cannot become charged"):
        transition(PaymentStatus.CHARGED, PaymentStatus.CHARGED, "ada")


def test_payment_id_is_deterministic_per_transaction_and_step() -> None:
    assert derive_payment_id("ord_1", "charge") == derive_payment_id("ord_1", "charge")
    assert derive_payment_id("ord_1", "charge") != derive_payment_id("ord_1", "tip")
    assert derive_payment_id("a", "bc") != derive_payment_id("ab", "c")
