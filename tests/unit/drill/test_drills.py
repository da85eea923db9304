"""Each drill passes where its objectives were met, and says which were not."""

from dataclasses import replace
from pathlib import Path

import pytest

from dockyard.commands.drill import SAYS
from dockyard.control_group import safeguards_without
from dockyard.drill.drills import DRILLS
from dockyard.drill.losses import FAILED, GAP, HELD, SLOWER
from dockyard.drill.plot import draw
from dockyard.drill.recovery import ENDED, MOVED, UNDER_WAY
from dockyard.drill.report import Run
from dockyard.drill.retry_storm import FACTOR

# What a platform found that meets its objectives, and one that lacks what it takes.
GOOD: dict[str, tuple[dict[str, float | None], dict[str, float | None]]] = {
    "overload": (
        {
            "of what it can do, %": 90,
            "times as long as on a calm day": 2.5,
            "growth of the order service, %": 5,
            "all is well again after, s": 1,
            "p99 of those taken, ms": 1000,
        },
        {"p99 of those taken, ms": 20_000},
    ),
    "breaker": (
        {
            "requests that waited there at once": 60,
            "requests at the card processor": 100,
            "all is well again after, s": 2,
        },
        {"requests at the card processor": 300},
    ),
    "retry-storm": ({FACTOR: 1.1}, {FACTOR: 18}),
    "metastable": (
        {"all is well again after, s": 4, "customers served afterwards, %": 95},
        {"customers served afterwards, %": 10},
    ),
    "noisy-neighbour": (
        {"others wait times as long": 1.2, "others served, %": 100},
        {"others wait times as long": 8},
    ),
    "rolling-restart": ({"requests that failed": 0}, {"requests that failed": 70}),
    "kill": ({FAILED: 0, GAP: 0.5, SLOWER: 1.1}, {GAP: 3}),
    "freeze": ({FAILED: 0, GAP: 1, HELD: 6}, {GAP: 13}),
    "partition": ({FAILED: 0, GAP: 1, HELD: 6}, {GAP: 13}),
    "failover": ({FAILED: 0, GAP: 5}, {}),
    "recovery": ({UNDER_WAY: 9_000, MOVED: 6, ENDED: 50}, {}),
}
# These have no objective of their own, but the control group has to do worse.
ONLY_COMPARED = {
    "requests at the card processor",
    "customers served afterwards, %",
    "p99 of those taken, ms",
}


def runs(drill: str) -> tuple[Run, Run]:
    protected, control = GOOD[drill]
    return Run(True, {**protected, "violations": 0}, served=(1, 2)), Run(False, {**control, "violations": 0})


def test_the_command_line_has_every_drill() -> None:
    assert SAYS.keys() == DRILLS.keys() == GOOD.keys()


@pytest.mark.parametrize("name", DRILLS)
def test_a_platform_that_meets_its_objectives_passes(name: str) -> None:
    protected, control = runs(name)
    assert DRILLS[name].report(protected, control).passed
    assert DRILLS[name].report(protected, None).passed


@pytest.mark.parametrize("name", DRILLS)
def test_each_missed_objective_is_told(name: str) -> None:
    protected, _ = runs(name)
    for figure in protected.figures.keys() - ONLY_COMPARED:
        worse = None if "after" in figure or figure == "violations" else 0 if _more_is_better(figure) else 1000
        found = replace(protected, figures={**protected.figures, figure: worse})
        assert [one.met for one in DRILLS[name].report(found, None).checks].count(False) == 1, figure


@pytest.mark.parametrize("name", [name for name, drill in DRILLS.items() if drill.is_compared])
def test_a_control_group_that_does_as_well_proves_nothing(name: str) -> None:
    protected, _ = runs(name)
    assert not DRILLS[name].report(protected, replace(protected, protected=False)).passed


@pytest.mark.parametrize("name", DRILLS)
def test_a_control_group_lacks_parts_that_exist(name: str) -> None:
    for names in (*DRILLS[name].without.values(), *DRILLS[name].always_without.values()):
        safeguards_without(names)


def test_the_picture_is_a_png(tmp_path: Path) -> None:
    draw(DRILLS["overload"].report(*runs("overload")), tmp_path / "drill.png")
    assert (tmp_path / "drill.png").read_bytes().startswith(b"\x89PNG")


def _more_is_better(figure: str) -> bool:
    return figure in {"of what it can do, %", "others served, %", UNDER_WAY}
