"""A visit to the console of a development deployment. It also runs as a script in the tools image."""

import re
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

import httpx

from dockyard.clock import SystemClock
from dockyard_cli.local.polling import wait_until

TIMEOUT_SECONDS = 120.0
ORDER = {"sku": "lamp", "card": "tok_ok", "zone": "DE", "mode": "orchestrated"}
READY_REPLICA = re.compile(
    r'<th scope="row">(\w+) .*\s*<td data-label="Status"><span class="badge \w+">ready<'
)


@contextmanager
def sign_in(link: str) -> Iterator[httpx.Client]:
    """Open a link from `dockyard console link`, and yield a client with the session."""
    origin = link.partition("/sign-in")[0]
    with httpx.Client(
        base_url=origin,
        headers={"Origin": origin},
        follow_redirects=True,
        timeout=TIMEOUT_SECONDS,
        trust_env=False,
    ) as console:
        console.get(link.strip()).raise_for_status()
        yield console


def wait_for_text(console: httpx.Client, url: httpx.URL | str, text: str) -> None:
    assert wait_until(lambda: text in console.get(url).text, SystemClock(), TIMEOUT_SECONDS), (
        console.get(url).text
    )


def wait_for_replicas(console: httpx.Client, expected: Counter[str]) -> None:
    """Wait until the overview shows this many ready replicas of each service."""

    def count() -> Counter[str]:
        return Counter(READY_REPLICA.findall(console.get("/").text))

    assert wait_until(lambda: count() == expected, SystemClock(), TIMEOUT_SECONDS), count()


def use_playground(console: httpx.Client) -> str:
    """Place an order in the shop, run the audit, and check that there is no process control. Return the order's id."""
    page = console.post("/playground/orders", data=ORDER).raise_for_status().url
    order_id = page.params["order"].partition(":")[2]
    wait_for_text(console, "/transactions?state=completed", order_id)
    console.post("/audit").raise_for_status()
    wait_for_text(console, "/audit", "No violations.")
    assert console.post("/faults", data={"process": "payment", "fault": "kill"}).status_code == 404
    return order_id


if __name__ == "__main__":
    with sign_in(sys.argv[1]) as session:
        wait_for_replicas(session, Counter(sys.argv[2:]))
        use_playground(session)
