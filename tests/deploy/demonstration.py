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

from tests.deploy.compose import Docker, Instance, NoEngine, instance

ORDERS = 500
# When so many orders have ended, this one dies.
KILLS = {150: "payment", 300: "order"}
PROGRESS = re.compile(r"^\[(\d+)/\d+\]")


def tell(what: str) -> None:
    sys.stderr.write(f"· {what}\n")


def play(running: Instance, directory: Path) -> dict[str, Any]:
    """The summary of the orders, with what the audit beside them found."""
    arguments = ("demo", "--orders", str(ORDERS), "--json", "--target", str(running.target(directory)))
    demo = subprocess.Popen(
        [sys.executable, "-m", "dockyard", *arguments], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    )
    assert demo.stdout is not None and demo.stderr is not None
    killed = list(_killed(running, demo.stderr))
    said = demo.stdout.read()
    if demo.wait() not in (0, 1) or not said:
        raise SystemExit("the orders could not be placed, see above")
    summary = dict(json.loads(said))
    audit = running.dockyard("audit", "--settle-seconds", "90")
    return {**summary, "killed": killed, "violations": audit["violations"], "parked": audit["checked"]["parked"]}


def _killed(running: Instance, progress: "Iterator[str]") -> Iterator[str]:
    """Follows the orders, and kills on the way."""
    waiting = dict(KILLS)
    for line in progress:
        sys.stderr.write(line)
        ended = PROGRESS.match(line)
        while waiting and ended and int(ended[1]) >= min(waiting):
            service = waiting.pop(min(waiting))
            tell(f"SIGKILL to {service} (pid {running.kill(service)})")
            yield service


def main() -> int:
    try:
        docker = Docker.find()
    except NoEngine as missing:
        tell(str(missing))
        return 3
    tell("building the images")
    docker.build()
    tell("starting")
    with tempfile.TemporaryDirectory() as directory, instance(docker, "dockyard-demo", (83, 93)) as running:
        tell(f"Jaeger has the trace of a first order: {running.trace_an_order()}")
        summary = play(running, Path(directory))
        memory = running.memory_mib()
    tell(f"{summary['finished']} of {ORDERS} orders ended; killed: {', '.join(summary['killed'])}")
    tell(f"peak memory {sum(memory.values()):.0f} MiB: " + ", ".join(f"{n} {mib:.0f}" for n, mib in memory.items()))
    tell(
        f"{summary['violations']} violations, {summary['parked']} parked, {len(summary['unexpected_outcomes'])} surprises"
    )
    well = summary["finished"] == ORDERS and summary["killed"] == list(KILLS.values())
    return int(not well or bool(summary["violations"] or summary["parked"] or summary["unexpected_outcomes"]))


if __name__ == "__main__":
    sys.exit(main())
