"""A test that new orders are rejected, but cancellations accepted, while the payment service is frozen."""

import signal
from collections.abc import Iterator

import httpx
import pytest

from dockyard.clock import SystemClock
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.polling import wait_until
from order.limits.backpressure import MAX_STALL_SECONDS
from shop_cli.audit.report import audit_databases
from tests.support.platform_client import PlatformClient, open_shop
from tests.support.platform_factory import PlatformFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

CLOCK = SystemClock()
# Longer than usual, because the backlog has to drain first.
DRAIN_TIMEOUT_SECONDS = 3 * WAIT_TIMEOUT_SECONDS


@pytest.fixture(scope="module")
def private_shop(start_platform: PlatformFactory) -> Iterator[PlatformClient]:
    with start_platform(PlatformOptions()) as platform, open_shop(platform) as shop:
        yield shop


@pytest.mark.sweep
@pytest.mark.real_timeouts
async def test_stalled_payment_rejects_new_orders_but_not_cancellations(
    private_shop: PlatformClient,
) -> None:
    before = private_shop.place().json()
    assert before["status"] == "confirmed"
    responses: list[httpx.Response] = []

    def is_backpressured() -> bool:
        responses.append(private_shop.place(wait=0))
        return responses[-1].status_code == 429 and responses[-1].json()["code"] == "backpressure"

    private_shop.platform.kill("payment", signal.SIGSTOP)
    try:
        assert wait_until(is_backpressured, CLOCK, DRAIN_TIMEOUT_SECONDS)
        assert MAX_STALL_SECONDS <= int(responses[-1].headers["Retry-After"]) <= 60
        cancelled = private_shop.post("order", f"/v1/orders/{before['order_id']}/cancel")
        assert cancelled.status_code == 202, "backpressure must not apply to cancellations"
        trail = f"/v1/transactions/{before['order_id']}/trail"
        assert wait_until(
            lambda: "booking cancelled" in private_shop.get("shipping", trail).text,
            CLOCK,
            WAIT_TIMEOUT_SECONDS,
        )
    finally:
        private_shop.platform.kill("payment", signal.SIGCONT)

    accepted = [
        response.json()["order_id"] for response in responses if response.status_code == 202
    ]
    assert len(accepted) > 50, "a few slow sagas must not trigger backpressure"
    private_shop.wait_for_status(before["order_id"], "cancelled")
    assert wait_until(
        lambda: private_shop.place().status_code == 201, CLOCK, DRAIN_TIMEOUT_SECONDS
    ), "orders must be accepted again after the backlog has drained"
    report = await audit_databases(
        private_shop.platform.database_urls, CLOCK, DRAIN_TIMEOUT_SECONDS, print
    )
    assert (report.settled, report.violations) == (True, ())
    assert "pending" not in {
        private_shop.get("order", f"/v1/orders/{order_id}").json()["status"]
        for order_id in accepted
    }
