"""Entry point that runs `dockyard`, and reuses the measurements of each drill that has already run.

Usage: python -m tests.lab.drill.shared_drills DIRECTORY ARGUMENT...

`dockyard drill` and `dockyard tour` judge the same four drills, which take minutes each.
"""

import pickle
import sys
from pathlib import Path

import pytest

from dockyard_cli.__main__ import main
from lab.drill.definition import DrillDefinition
from lab.drill.report import DrillResult


def share_results_in(directory: Path) -> None:
    run = DrillDefinition.run

    def run_once(
        drill: DrillDefinition, seconds: float, *, protected: bool, audit: bool = True
    ) -> DrillResult:
        path = directory / f"{drill.name}-{seconds}-{protected}"
        if path.exists():
            stored: DrillResult = pickle.loads(path.read_bytes())  # noqa: S301  (written below)
            return stored

        result = run(drill, seconds, protected=protected, audit=audit)
        if audit:
            path.write_bytes(pickle.dumps(result))
        return result

    pytest.MonkeyPatch().setattr(DrillDefinition, "run", run_once)


if __name__ == "__main__":
    share_results_in(Path(sys.argv.pop(1)))
    main()
