"""A participant stands still: new orders are refused early, what was taken ends, and what releases passes."""

import signal
from collections.abc import Iterator

import httpx
import pytest

from dockyard.audit.run import audit_databases
from dockyard.local.options import Options
from dockyard.local.waiting import wait_until
from libs.runtime.clock import SystemClock
from services.order.adapters.lookout import BEHIND_MAX, WAITING_MAX
from tests.conftest import StartPlatform
from tests.e2e.conftest import opened
from tests.e2e.shop import Shop
from tests.waiting import HANGS_SECONDS

CLOCK = SystemClock()
# With the queue that was waited for.
ENDS_SECONDS = 3 * HANGS_SECONDS


@pytest.fixture(scope="module")
def own(start_platform: StartPlatform) -> Iterator[Shop]:
    with start_platform(Options()) as platform, opened(platform) as shop:
        yield shop


async def test_while_payment_stands_still_new_orders_are_refused_and_all_others_get_on(own: Shop) -> None:
    before = own.place().json()
    assert before["status"] == "confirmed"
    answers: list[httpx.Response] = []

    def held_back() -> bool:
        answers.append(own.place(wait=0))
        return answers[-1].status_code == 429 and answers[-1].json()["code"] == "backpressure"

    own.platform.kill("payment", signal.SIGSTOP)
    try:
        assert wait_until(held_back, CLOCK, ENDS_SECONDS)
        assert BEHIND_MAX["checkouts"] <= int(answers[-1].headers["Retry-After"]) <= 60
        cancelled = own.post("order", f"/v1/orders/{before['order_id']}/cancel")
        assert cancelled.status_code == 202, "who wants something back is not held up"
        trail = f"/v1/transactions/{before['order_id']}/trail"
        assert wait_until(lambda: "booking cancelled" in own.get("shipping", trail).text, CLOCK, HANGS_SECONDS)
    finally:
        own.platform.kill("payment", signal.SIGCONT)

    taken = [answer.json()["order_id"] for answer in answers if answer.status_code == 202]
    assert len(taken) > WAITING_MAX, "a few that wait hold nobody up"
    own.eventually(before["order_id"], "cancelled")
    assert wait_until(lambda: own.place().status_code == 201, CLOCK, ENDS_SECONDS), "orders are taken again"
    report = await audit_databases(own.platform.database_urls, CLOCK, ENDS_SECONDS, print)
    assert (report.settled, report.violations) == (True, ())
    assert "pending" not in {own.get("order", f"/v1/orders/{order_id}").json()["status"] for order_id in taken}
