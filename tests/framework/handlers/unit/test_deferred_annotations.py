"""Tests of annotations that name a class which does not exist yet, or only for the type checker."""

from typing import TYPE_CHECKING, ClassVar

import pytest

from dockyard import Aggregate, Transaction
from dockyard.eventsourcing.history_api import _read_state
from dockyard.handlers.signatures import check_handler

if TYPE_CHECKING:
    from decimal import Decimal

    from dockyard import SagaRun


async def charge(tx: Transaction, amount: Decimal) -> None: ...


async def swapped(run: SagaRun[None], tx: Transaction) -> None: ...


def test_a_handler_may_name_a_type_that_is_not_imported() -> None:
    check_handler(charge, "tx", "request")


def test_the_order_of_parameters_is_still_checked() -> None:
    with pytest.raises(TypeError, match="wrong order"):
        check_handler(swapped, "tx", "run")


def test_an_aggregate_may_name_a_class_that_is_defined_later() -> None:
    class Account(Aggregate, name="deferred-account"):
        limits: ClassVar[list[Limit]] = []
        limit: Limit | None = None

    class Limit: ...

    assert Account.limits == []


def test_the_history_shows_an_attribute_whose_type_is_not_imported() -> None:
    class Wallet(Aggregate, name="deferred-wallet"):
        balance: Decimal | None = None

    assert _read_state(Wallet.__new__(Wallet)) == {"balance": None}
