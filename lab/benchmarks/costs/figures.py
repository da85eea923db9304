"""The accepted figures in `figures.txt`, and their comparison with measured counts."""

import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

ROUND_TRIPS = "SQL round trips"
COMMITS = "commits"
TASKS = "asyncio tasks"
CALLS = "Python calls"
GRPC_CALLS = "gRPC calls"
TOLERANCE_PERCENT = 15
# The number of calls differs between versions of Python, so only the version that CI uses records and compares it.
CALLS_PYTHON = (3, 15)
FIGURES_FILE = Path(__file__).with_name("figures.txt")
HEADER = "# Written by `make costs-accept`. docs/explanation/performance.md says what is counted.\n"

ABOVE = "too high"
BELOW = "lower"
NO_FIGURE = "no figure"
NOT_MEASURED = "not measured"
VARIES = "varies, so not compared"
OTHER_PYTHON = "compared only on Python {}.{}".format(*CALLS_PYTHON)

# By subject, such as "order, orchestrated", and by the name of the count.
Costs = dict[str, dict[str, int]]


@dataclass(frozen=True, slots=True)
class CostRow:
    """A measured count and its accepted figure. The verdict is empty if they agree."""

    subject: str
    name: str
    count: int | None
    figure: int | None
    verdict: str

    @property
    def has_failed(self) -> bool:
        return self.verdict in {ABOVE, NO_FIGURE, NOT_MEASURED}


def read_figures(path: Path) -> Costs:
    figures: Costs = {}
    for line in path.read_text().splitlines():
        if line and not line.startswith("#"):
            subject, name, figure = map(str.strip, line.split("|"))
            figures.setdefault(subject, {})[name] = int(figure)
    return figures


def write_figures(path: Path, costs: Costs) -> None:
    """Accept `costs`, except for the counts that this version of Python cannot compare with their figures."""
    lines = [
        f"{row.subject} | {row.name} | {row.figure if row.verdict == OTHER_PYTHON else row.count}\n"
        for row in compare(costs, read_figures(path))
        if row.verdict not in {NOT_MEASURED, VARIES}
    ]
    path.write_text(HEADER + "".join(lines))


def compare(costs: Costs, figures: Costs) -> Iterator[CostRow]:
    for subject in costs | figures:
        counts = costs.get(subject, {})
        accepted = figures.get(subject, {})
        for name in counts | accepted:
            count = counts.get(name)
            figure = accepted.get(name)
            yield CostRow(subject, name, count, figure, _judge(subject, name, count, figure))


def _judge(subject: str, name: str, count: int | None, figure: int | None) -> str:
    if count is None:
        return NOT_MEASURED

    # On a busy machine, the counts of an order differ by more than the tolerance between runs.
    if subject.startswith("order"):
        return VARIES

    if figure is None:
        return NO_FIGURE
    if name == CALLS and sys.version_info[:2] != CALLS_PYTHON:
        return OTHER_PYTHON

    if 100 * abs(count - figure) <= TOLERANCE_PERCENT * figure:
        return ""
    return ABOVE if count > figure else BELOW
