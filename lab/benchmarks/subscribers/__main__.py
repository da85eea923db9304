"""A benchmark of events a second against replicas (`python -m lab.benchmarks.subscribers`).

Each number of replicas has its own platform. The platforms take turns, so that background noise affects all of them
equally. The exit code is 1 unless each event took effect once, and in the order of its key.
"""

import asyncio
import time
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from statistics import median
from typing import Annotated

import asyncpg
import httpx
import typer
import uvloop

from dockyard_cli import JsonOption, ResponsiveTable, print_stderr
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform, temporary_platform
from dockyard_cli.system import System
from lab.benchmarks.subscribers.contracts import KEY_COUNT
from lab.report import Reporter

REPLICA_COUNTS = (1, 2, 3)
TIMEOUT_SECONDS = 120
POLL_SECONDS = 0.05

# Each backlog takes its handler a few seconds.
EVENTS_BY_TOPIC = {"slow": 300, "fast": 600, "batch": 5000}
HANDLERS_BY_TOPIC = {
    "slow": "subscribe, a query of 0.1 s and an insert",
    "fast": "subscribe, one insert",
    "batch": "subscribe_batch, one insert for the batch",
}

RESET_EFFECTS = """
    CREATE TABLE IF NOT EXISTS effects (position bigint GENERATED ALWAYS AS IDENTITY, number int);
    GRANT INSERT ON effects TO PUBLIC;
    TRUNCATE effects
"""


@dataclass(frozen=True, slots=True)
class Measurement:
    """The rate at which the subscriber handled one backlog."""

    topic: str
    replicas: int
    events_per_s: float
    is_once_and_in_order: bool


async def measure(platform: LocalPlatform, topic: str, count: int) -> Measurement:
    """Publish a backlog, and measure the time from its commit until all its events have taken effect."""
    database = await asyncpg.connect(platform.database_owner_urls["subscriber"])
    try:
        await database.execute(RESET_EFFECTS)
        await publish(platform, topic, count)

        started_at = time.monotonic()
        while await database.fetchval("SELECT count(*) FROM effects") < count:
            if time.monotonic() - started_at > TIMEOUT_SECONDS:
                break
            await asyncio.sleep(POLL_SECONDS)
        elapsed_seconds = time.monotonic() - started_at

        rows = await database.fetch("SELECT number FROM effects ORDER BY position")
    finally:
        await database.close()

    numbers = [row["number"] for row in rows]
    return Measurement(
        topic=topic,
        replicas=len(platform.replicas("subscriber")),
        events_per_s=round(len(numbers) / elapsed_seconds, 1),
        is_once_and_in_order=sort_by_key(numbers) == sort_by_key(range(count)),
    )


async def publish(platform: LocalPlatform, topic: str, count: int) -> None:
    async with httpx.AsyncClient(base_url=platform.urls["publisher"], trust_env=False) as client:
        params = httpx.QueryParams(topic=topic, count=count)
        response = await client.post("/publish", params=params, timeout=TIMEOUT_SECONDS)
        response.raise_for_status()


def sort_by_key(numbers: Sequence[int]) -> list[int]:
    """Sort events by their key. The sort is stable, so the events of one key keep their order."""
    return sorted(numbers, key=lambda number: number % KEY_COUNT)


def render(measurements: Sequence[Measurement]) -> ResponsiveTable:
    columns = [f"replicas: {replicas}" for replicas in REPLICA_COUNTS]
    table = ResponsiveTable("events a second", *columns, right=columns)

    for topic, handler in HANDLERS_BY_TOPIC.items():
        of_topic = [item for item in measurements if item.topic == topic]
        rates = [
            median(item.events_per_s for item in of_topic if item.replicas == replicas)
            for replicas in REPLICA_COUNTS
        ]
        table.add_row(handler, *(f"{rate:.0f}" for rate in rates))

    return table


def main(
    rounds: Annotated[int, typer.Option(min=1, help="Number of rounds.")] = 3,
    as_json: JsonOption = False,
) -> None:
    """Measure how many events a second a subscriber handles with one, two and three replicas."""
    system = System.load(Path(__file__).with_name("dockyard.toml"))
    measurements = []

    with ExitStack() as stack:
        platforms = []
        for replicas in REPLICA_COUNTS:
            print_stderr(f"starting a platform, replicas: {replicas}")
            options = PlatformOptions(
                system=system, replicas={"subscriber": replicas}, fork_at_startup=True
            )
            platforms.append(stack.enter_context(temporary_platform(options)))

        for number, topic, platform in product(range(1, rounds + 1), EVENTS_BY_TOPIC, platforms):
            result = uvloop.run(measure(platform, topic, EVENTS_BY_TOPIC[topic]))
            measurements.append(result)

            print_stderr(
                f"round {number}, {topic} handler, replicas: {result.replicas}, "
                f"{result.events_per_s:.0f} events/s"
            )
            if not result.is_once_and_in_order:
                print_stderr("failed: an event was lost, repeated or out of order")

    passed = all(item.is_once_and_in_order for item in measurements)
    report = {"measurements": measurements}
    Reporter(as_json).finish(report, lambda: render(measurements), passed=passed)


if __name__ == "__main__":
    typer.run(main)
