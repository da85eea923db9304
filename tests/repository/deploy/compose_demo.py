"""The stage `compose-demo`, which places 500 orders in containers, kills two services and runs the audit.

It first places one order and finds its trace in Jaeger. The exit code is 0 if every order had the expected outcome and
the audit passed, 1 otherwise, and 3 if there is no Docker engine.
"""

import json
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.repository.deploy.compose_helpers import (
    ComposeProject,
    DockerCli,
    DockerUnavailableError,
    compose_project,
)

ORDERS = 500
# The service to kill at each number of finished orders.
KILLS = {150: "payment", 300: "order"}
PROGRESS = re.compile(r"^\[(\d+)/\d+\]")


def report(message: str) -> None:
    sys.stderr.write(f"· {message}\n")


def run_demo(project: ComposeProject, directory: Path) -> dict[str, Any]:
    """Place the demo's orders while killing services, and return its summary with the consistency audit's results."""
    arguments = (
        "demo",
        "--orders",
        str(ORDERS),
        "--json",
        "--target",
        str(project.write_target(directory)),
    )
    demo = subprocess.Popen(
        [sys.executable, "-m", "dockyard_cli", *arguments],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    assert demo.stdout is not None and demo.stderr is not None
    killed = list(_kill_on_progress(project, demo.stderr))
    output = demo.stdout.read()
    if demo.wait() not in (0, 1) or not output:
        raise SystemExit("the demo could not place the orders; see its output above")
    summary = dict(json.loads(output))
    audit = project.run_cli("audit", "--settle-seconds", "90")
    return {
        **summary,
        "killed": killed,
        "violations": audit["violations"],
        "parked": audit["checked"]["parked_orders"],
    }


def _kill_on_progress(project: ComposeProject, progress: Iterator[str]) -> Iterator[str]:
    """Forward the demo's progress lines, kill each service in `KILLS` when it is due, and yield its name."""
    pending_kills = dict(KILLS)
    for line in progress:
        sys.stderr.write(line)
        match = PROGRESS.match(line)
        while pending_kills and match and int(match[1]) >= min(pending_kills):
            service = pending_kills.pop(min(pending_kills))
            report(f"SIGKILL to {service} (pid {project.kill(service)})")
            yield service


def main() -> int:
    try:
        docker = DockerCli.find()
    except DockerUnavailableError as error:
        report(str(error))
        return 3
    report("building the images")
    docker.build()
    report("starting the platform")
    with (
        tempfile.TemporaryDirectory() as directory,
        compose_project(docker, "dockyard-demo", (83, 93)) as project,
    ):
        report(f"trace of the first order in Jaeger: {project.trace_an_order()}")
        summary = run_demo(project, Path(directory))
        memory = project.peak_memory_mib()
    report(
        f"{summary['finished']} of {ORDERS} orders finished; killed: {', '.join(summary['killed'])}"
    )
    report(
        f"peak memory {sum(memory.values()):.0f} MiB: "
        + ", ".join(f"{n} {mib:.0f}" for n, mib in memory.items())
    )
    report(
        f"{summary['violations']} violations, {summary['parked']} parked, "
        f"{len(summary['unexpected_outcomes'])} unexpected outcomes"
    )
    succeeded = summary["finished"] == ORDERS and summary["killed"] == list(KILLS.values())
    return int(
        not succeeded
        or bool(summary["violations"] or summary["parked"] or summary["unexpected_outcomes"])
    )


if __name__ == "__main__":
    sys.exit(main())
