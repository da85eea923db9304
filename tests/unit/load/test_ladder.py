"""A ladder's rounds become one column for each load, a picture, and JSON."""

from dataclasses import replace
from pathlib import Path

import msgspec
import pytest
from rich.console import Console
from typer.testing import CliRunner

from dockyard.cli import application
from dockyard.load.databases import DatabaseWork
from dockyard.load.floor import Floor
from dockyard.load.ladder import RUNGS, Ladder, middle, rung
from dockyard.load.measure import Figures
from dockyard.load.plot import draw
from dockyard.load.table import shown
from libs.kernel.errors import Invalid

MACHINE: dict[str, str | int | float] = {"cpu": "Z80", "cores": 2, "memory_gib": 4, "system": "CP/M", "python": "3.11"}


def figures(orders_per_s: float, commits: float = 9.0, failed: int = 0) -> Figures:
    return Figures(
        seconds=4.0,
        orders=100,
        orders_per_s=orders_per_s,
        p50_ms=30.0,
        p99_ms=90.0,
        cpu_ms_per_order=12.0,
        cpu_ms_by_process={"order": 8.0, "load": 4.0},
        databases_per_order={"order": DatabaseWork(commits, 12.0), "psp": DatabaseWork(1.0, 1.0)},
        outcomes={"confirmed": 90, "rejected: zone-not-served": 10},
        failed=failed,
    )


def ladder(failed: int = 0) -> Ladder:
    floors = [Floor(400.0, 2.0, 1.5), Floor(500.0, 3.0, 2.0), Floor(900.0, 1.0, 1.0)]
    rungs = [
        rung(concurrency, lines, [figures(20.0), figures(70.0, 30.0), figures(40.0, 8.0, failed)], floors)
        for concurrency, lines in RUNGS
    ]
    return Ladder("tcc", 3, rungs, DatabaseWork(0.1, 4.0), 7.0, 0, {}, MACHINE)


def text_of(found: Ladder) -> str:
    console = Console(width=160)
    with console.capture() as capture:
        console.print(shown(found))
    return capture.get()


def test_each_figure_is_the_median_of_its_rounds() -> None:
    found = ladder().levels[0]
    assert (found.orders_per_s, found.orders_per_s_by_round) == (40.0, (20.0, 70.0, 40.0))
    assert found.databases_per_order["order"] == DatabaseWork(9.0, 12.0)
    assert found.baseline == Floor(500.0, 2.0, 1.5)


def test_an_outcome_that_a_round_did_not_have_was_had_by_nobody_then() -> None:
    rounds = [figures(1.0), replace(figures(1.0), outcomes={"confirmed": 50}), replace(figures(1.0), outcomes={})]
    assert middle(rounds).outcomes == {"confirmed": 50, "rejected: zone-not-served": 0}


def test_an_order_without_an_end_is_told_in_whichever_round_it_was() -> None:
    assert ladder(failed=1).failed == len(RUNGS)
    assert "without an end" in text_of(ladder(failed=1))
    assert "without an end" not in text_of(ladder())


def test_the_table_has_a_column_for_each_load_and_the_yardstick_beside_it() -> None:
    said = text_of(ladder())
    assert all(name in said for name in ("1 customer", "16 customers", "64 customers", "64 customers, tpcc lines"))
    assert "commits per order" in said and "four bare commits" in said


def test_the_picture_is_a_png_and_the_json_reads_back(tmp_path: Path) -> None:
    draw(ladder(), tmp_path / "ladder.png")
    assert (tmp_path / "ladder.png").read_bytes().startswith(b"\x89PNG")
    assert msgspec.json.decode(msgspec.json.encode(ladder()), type=Ladder) == ladder()


@pytest.mark.parametrize("arguments", [["--sweep", "--lines", "one"], ["--rounds", "2"], ["--plot", "picture.png"]])
def test_an_option_that_would_do_nothing_is_refused(arguments: list[str]) -> None:
    done = CliRunner().invoke(application(), ["bench", *arguments])
    assert isinstance(done.exception, Invalid)
