"""Tests that in every service, an item that raises an error fails alone and the rest of its batch succeeds."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

from dockyard.errors import InDoubtError, UnavailableError
from dockyard.participant.barrier import BarrierClaimRequest, BarrierKey, Operation
from dockyard.runtime.batching import Batcher
from payment.commands import BeginCharge, SettleCharge, build_charge_command
from payment.domain import ChargeApproval
from tests.conftest import DatabaseFactory
from tests.integration.payment import harness as payment_harness
from tests.unit.edge.error_hierarchy_helpers import kernel_error_classes

GOOD_ITEMS_PER_BATCH = 3


class PoisonItem:
    """Fake batch item that fails its handler: reading any attribute other than `attributes` raises `error`."""

    def __init__(self, error: Exception, **attributes: Any) -> None:
        self.__dict__.update(attributes, error=error)

    def __getattr__(self, name: str) -> Any:
        raise self.error


def errors() -> Iterator[Exception]:
    """Yield one test error of each kind that should fail only a single item of a batch.

    Availability errors, such as a lost connection, are left out because they concern the whole batch.
    """
    yield from (
        kind("poison") for kind in kernel_error_classes() if not issubclass(kind, UnavailableError | InDoubtError)
    )
    yield from (ValueError("poison"), KeyError("poison"), AssertionError("poison"), TypeError("poison"))


async def assert_poison_is_isolated(
    submit: Callable[[Any], Awaitable[object]], good: Callable[[str], Any], poison: Callable[[str, Exception], Any]
) -> None:
    """Assert, for each kind of error, that one failing item submitted with valid ones fails alone in its batch."""
    for number, error in enumerate(errors()):
        items = [good(f"{number}-{name}") for name in range(GOOD_ITEMS_PER_BATCH)]
        items.insert(1, poison(f"{number}-poison", error))
        outcomes = await asyncio.gather(*(submit(item) for item in items), return_exceptions=True)
        assert isinstance(outcomes.pop(1), Exception), f"{error!r} was swallowed"
        failed = [outcome for outcome in outcomes if isinstance(outcome, BaseException)]
        assert not failed, f"{error!r} also failed other items of the batch"


def claim_request(step: str, name: str) -> BarrierClaimRequest:
    return BarrierClaimRequest(BarrierKey(name, step, Operation.DO), b"")


async def test_poison_item_does_not_fail_a_payment_batch(make_database: DatabaseFactory) -> None:
    database = await make_database("payment", payment_harness.MIGRATIONS)
    async with payment_harness.open_payment(database, payment_harness.FakePaymentProvider()) as running:
        await assert_poison_is_isolated(
            running.flow.execute,
            lambda name: build_charge_command(running.build_payment(name)),
            lambda name, error: BeginCharge(claim_request("charge", name), PoisonItem(error)),  # type: ignore[arg-type]
        )
        settle_batcher = Batcher("test", running.handlers.settle)
        await assert_poison_is_isolated(
            settle_batcher.submit,
            lambda name: SettleCharge(
                claim_request("charge", name).key, running.build_payment(name), ChargeApproval(f"ch_{name}")
            ),
            lambda name, error: PoisonItem(error, key=claim_request("charge", name).key),
        )
