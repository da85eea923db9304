"""`make compose-demo`: the platform in containers, one order found in Jaeger, then 500 orders, two kills and the audit.

Exit codes: 0 every order ended as it must and the audit found nothing, 1 otherwise, 3 there is no Docker engine.
"""

import json
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.deploy.compose import ComposeProject, DockerClient, DockerUnavailableError, compose_project

ORDERS = 500
# When so many orders have ended, this one dies.
KILLS = {150: "payment", 300: "order"}
PROGRESS = re.compile(r"^\[(\d+)/\d+\]")


def report(message: str) -> None:
    sys.stderr.write(f"· {message}\n")


def run_demo(project: ComposeProject, directory: Path) -> dict[str, Any]:
    """The summary of the orders, with what the audit beside them found."""
    arguments = ("demo", "--orders", str(ORDERS), "--json", "--target", str(project.write_target(directory)))
    demo = subprocess.Popen(
        [sys.executable, "-m", "dockyard", *arguments], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    )
    assert demo.stdout is not None and demo.stderr is not None
    killed = list(_kill_on_progress(project, demo.stderr))
    output = demo.stdout.read()
    if demo.wait() not in (0, 1) or not output:
        raise SystemExit("the orders could not be placed, see above")
    summary = dict(json.loads(output))
    audit = project.run_cli("audit", "--settle-seconds", "90")
    return {**summary, "killed": killed, "violations": audit["violations"], "parked": audit["checked"]["parked"]}


def _kill_on_progress(project: ComposeProject, progress: "Iterator[str]") -> Iterator[str]:
    """Follows the orders, and kills on the way."""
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
        docker = DockerClient.find()
    except DockerUnavailableError as error:
        report(str(error))
        return 3
    report("building the images")
    docker.build()
    report("starting")
    with tempfile.TemporaryDirectory() as directory, compose_project(docker, "dockyard-demo", (83, 93)) as project:
        report(f"Jaeger has the trace of a first order: {project.trace_an_order()}")
        summary = run_demo(project, Path(directory))
        memory = project.peak_memory_mib()
    report(f"{summary['finished']} of {ORDERS} orders ended; killed: {', '.join(summary['killed'])}")
    report(f"peak memory {sum(memory.values()):.0f} MiB: " + ", ".join(f"{n} {mib:.0f}" for n, mib in memory.items()))
    report(
        f"{summary['violations']} violations, {summary['parked']} parked, {len(summary['unexpected_outcomes'])} surprises"
    )
    succeeded = summary["finished"] == ORDERS and summary["killed"] == list(KILLS.values())
    return int(not succeeded or bool(summary["violations"] or summary["parked"] or summary["unexpected_outcomes"]))


if __name__ == "__main__":
    sys.exit(main())
