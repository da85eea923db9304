"""The audit waits for what moves by itself, and for nothing else."""

from collections.abc import AsyncGenerator
from dataclasses import replace

import pytest

from dockyard.audit.reading import Reading
from dockyard.audit.records import (
    ChoreographyRecord,
    EntryRecord,
    OrderRecord,
    PaymentRecord,
    Records,
    SagaRecord,
    ShipmentRecord,
)
from dockyard.audit.rules import Violation
from dockyard.audit.run import READINGS_MAX, Report, judge
from tests.fakes.manual_clock import ManualClock

ORDER = OrderRecord("ord_1", "pending", 1, 250, "EUR", {"rope": 1}, "naive", "ada")
NAIVE = Records(
    orders=(ORDER,),
    views=(ORDER,),
    payments=(PaymentRecord("pay_1", "ord_1", "ada", 250, "EUR", "charged"),),
)


def read(*parts: Records) -> Reading:
    reading = Reading()
    for part in parts:
        reading.add(part)
    return reading


def test_a_naive_order_that_is_pending_is_not_waited_for() -> None:
    assert read(NAIVE).moving == 0


@pytest.mark.parametrize("status", ["authorising", "charging", "capturing", "voiding", "refunding"])
def test_a_payment_whose_answer_is_on_its_way_is_waited_for(status: str) -> None:
    assert read(replace(NAIVE, payments=(replace(NAIVE.payments[0], status=status),))).moving == 1


@pytest.mark.parametrize("status", ["authorised", "charged", "voided", "declined", "refunded"])
def test_a_payment_that_rests_is_not(status: str) -> None:
    assert read(replace(NAIVE, payments=(replace(NAIVE.payments[0], status=status),))).moving == 0


@pytest.mark.parametrize(("status", "moving"), [("running", 1), ("aborted", 1), ("parked", 0), ("ended", 0)])
def test_a_choreography_is_waited_for_until_it_ends_or_is_parked(status: str, moving: int) -> None:
    assert read(Records(choreographies=(ChoreographyRecord("ord_1", status, "", 0.0),))).moving == moving


def test_a_copy_that_lags_is_waited_for() -> None:
    confirmed = replace(ORDER, status="confirmed", version=2)
    booked = ShipmentRecord("shp_1", "ord_1", "gull", "DE", "2026-02-01", "booked", 1)
    assert read(replace(NAIVE, orders=(confirmed,))).moving == 1, "the view"
    assert read(replace(NAIVE, orders=(confirmed,), views=(confirmed,), shipments=(booked,))).moving == 1, "the release"


def test_parked_orders_of_every_style_are_counted() -> None:
    records = Records(
        sagas=(SagaRecord("ord_1", "parked", "inventory is away"), SagaRecord("ord_2", "ended", "")),
        choreographies=(ChoreographyRecord("ord_3", "parked", "shipping is away", 60.0),),
    )
    counts = read(records).checked
    assert (counts["parked"], counts["sagas"], counts["choreographies"]) == (2, 2, 1)


def test_violations_are_counted_by_the_style_of_their_orders() -> None:
    of = {style: Violation("G1", "abandoned", (style,), "", style) for style in ("tcc", "naive", "")}
    report = Report(True, {}, (of["tcc"], of["naive"], of["naive"], of[""]))
    assert report.by_coordination() == {"naive": 2, "tcc": 1, "": 1}


def unbalanced(entry_id: str) -> Records:
    """Read from one database a moment before the other half was there."""
    return Records(entries=(EntryRecord(entry_id, "EUR", 5),))


async def judged(*readings: Records) -> list[str]:
    """The ids of what is reported after exactly these readings."""
    left = iter(readings)

    async def read_next() -> AsyncGenerator[Records, None]:
        yield next(left)

    report = await judge(read_next, ManualClock(), 0.0, lambda _: None)
    assert list(left) == []
    return [one.ids[0] for one in report.violations]


async def test_what_is_gone_when_the_databases_are_read_again_was_no_violation() -> None:
    assert await judged(Records()) == []
    assert await judged(unbalanced("ent_1"), Records()) == []


async def test_what_is_found_twice_in_a_row_is_one() -> None:
    assert await judged(unbalanced("ent_1"), unbalanced("ent_1")) == ["ent_1"]
    assert await judged(unbalanced("ent_1"), unbalanced("ent_2"), unbalanced("ent_2")) == ["ent_2"]


async def test_readings_of_a_system_at_work_come_to_an_end() -> None:
    assert await judged(*(unbalanced(f"ent_{number}") for number in range(READINGS_MAX))) == []
