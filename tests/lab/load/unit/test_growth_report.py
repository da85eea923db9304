"""Tests of the growth run's comparison of its first and last tenth."""

from dataclasses import replace

import pytest

from lab.benchmarks.growth_report import MIB, Change, Period, ProcessMemory, build_report


def period(
    cpu_ms: float = 10, order_mib: int = 100, redis_mib: int = 5, table_bytes: int = 0
) -> Period:
    return Period(
        name="tenth",
        orders=100,
        seconds=1,
        killed=None,
        outcomes={},
        cpu_ms_by_process={"order": cpu_ms, "load": 50},
        p50_ms={},
        p99_ms={},
        memory={
            "order": ProcessMemory(order_mib * MIB, 1, 100),
            "redis": ProcessMemory(redis_mib * MIB, 1, 100),
        },
        table_bytes={"order.events": table_bytes},
    )


@pytest.mark.parametrize(
    ("last", "problems"),
    [
        (period(cpu_ms=11, redis_mib=10), 0),
        (period(cpu_ms=12), 1),
        (period(cpu_ms=12, order_mib=120), 2),
    ],
)
def test_growth_of_cpu_or_of_the_memory_of_a_service_is_a_problem(
    last: Period, problems: int
) -> None:
    warm_up, with_kill = period(cpu_ms=1, order_mib=1), period(cpu_ms=99)

    assert (
        len(build_report([warm_up, period(), with_kill, last], {}, [], max_ratio=1.1).problems)
        == problems
    )


def test_a_machine_that_has_become_slower_is_no_problem() -> None:
    slower = replace(period(), cpu_ms_by_process={"order": 20, "load": 100})

    assert not build_report([period(), period(), slower], {}, [], max_ratio=1.1).problems


def test_database_growth_counts_only_the_orders_of_each_tenth() -> None:
    periods = [period(table_bytes=size) for size in (5000, 6000, 7000, 9000)]

    changes = build_report(periods, {}, [], max_ratio=1.1).changes
    assert changes["Database growth per order, bytes"]["order.events"] == Change(10, 20, 2)
