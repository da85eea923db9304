"""Tests of what other clients see of an unfinished checkout in the real shop. See docs/explanation/isolation.md.

In every test, order A takes stock and pays, waits at shipping while the test acts, and is then rejected.
"""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import replace

import pytest

from tests.framework.guarantees.checkout.harness import (
    SAFE_COORDINATIONS,
    CoordinationHarness,
    SyncDatabaseClient,
    open_harness,
)
from tests.support.platform_client import SERVED_ADDRESS, fresh_key
from tests.support.platform_factory import PlatformFactory

pytestmark = [pytest.mark.sweep, pytest.mark.xdist_group("shop-isolation")]

# Only order A ships to this zone. Its carrier has no capacity.
FULL_ZONE = "IS"
LOCK_ZONE = "SELECT 1 FROM carrier_zones WHERE zone = $1 FOR UPDATE"
HAS_PAID = (
    "SELECT 1 FROM payments WHERE transaction_id = $1 AND status IN ('charged', 'authorised')"
)
HAS_STOCK = "SELECT 1 FROM deductions WHERE transaction_id = $1"
WAITS_FOR_LOCK = (
    "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
)


class Shop:
    """The running shop, with a product and a customer for order A that no other test uses."""

    def __init__(self, harness: CoordinationHarness) -> None:
        self.harness = harness
        self.sku, self.customer = fresh_key("lamp"), fresh_key("ada")

    @contextmanager
    def order_a_waiting_at_shipping(
        self, mode: str, *, on_hand: int, quantity: int
    ) -> Iterator[None]:
        """Create the product, and keep order A pending during the block. Then wait until A is rejected, and audit it.

        The gate is a lock on the row of A's shipping zone, so orders to other zones pass. The audit waits until the
        shop is idle, so every order has ended after the block.
        """
        harness = self.harness
        harness.create_product(self.sku, on_hand)
        request = harness.make_request(
            mode, lines={self.sku: quantity}, ship_to=SERVED_ADDRESS | {"zone": FULL_ZONE}
        )
        with closing(SyncDatabaseClient(harness.platform.database_urls)) as gate:
            gate.rows("shipping", "BEGIN")
            gate.rows("shipping", LOCK_ZONE, FULL_ZONE)
            order_id = harness.place(replace(request, customer=self.customer))
            harness.wait_for_rows("payment", HAS_PAID, order_id)
            if mode == "tcc":  # The other modes take the stock before the payment.
                harness.wait_for_rows("inventory", HAS_STOCK, order_id)
            yield
            assert harness.order(order_id)["status"] == "pending"
        assert self.outcome(order_id) == "rejected: no-capacity"
        harness.check(mode, order_id)

    def place(self, mode: str, *, quantity: int) -> str:
        return self.harness.place(self.harness.make_request(mode, lines={self.sku: quantity}))

    def outcome(self, order_id: str) -> str:
        status = self.harness.wait_for_status(order_id, "confirmed", "rejected")
        return (
            status
            if status == "confirmed"
            else f"{status}: {self.harness.order(order_id)['reason']}"
        )

    def wait_until_blocked_at_inventory(self) -> None:
        self.harness.wait_for_rows("inventory", WAITS_FOR_LOCK)

    def stock(self) -> dict[str, int]:
        """Return the product's counters that are not zero."""
        product = self.harness.shop.get("inventory", f"/v1/products/{self.sku}").json()
        return {name: product[name] for name in ("on_hand", "reserved", "sold") if product[name]}

    def statement(self) -> list[str]:
        """Return the ledger entries that A's customer sees, oldest first."""
        client, path = self.harness.shop, f"/v1/accounts/{self.customer}/postings"
        postings = client.get("payment", path, **client.user(self.customer)).json()["postings"]
        return [posting["memo"] for posting in reversed(postings)]


@pytest.fixture(scope="module")
def harness(start_platform: PlatformFactory) -> Iterator[CoordinationHarness]:
    with open_harness(start_platform) as harness:
        carrier = {
            "carrier_id": "puffin",
            "name": "Puffin",
            "zones": [{"zone": FULL_ZONE, "parcels_per_day": 0}],
        }
        harness.shop.post("shipping", "/v1/carriers", carrier).raise_for_status()
        yield harness


@pytest.fixture
def shop(harness: CoordinationHarness) -> Shop:
    return Shop(harness)


@pytest.mark.parametrize("mode", ["orchestrated", "choreographed"])
def test_saga_exposes_effects_that_it_later_compensates(shop: Shop, mode: str) -> None:
    with shop.order_a_waiting_at_shipping(mode, on_hand=1, quantity=1):
        assert shop.stock() == {"sold": 1}
        assert shop.statement() == ["charge"]
        order_b = shop.place(mode, quantity=1)
        assert shop.outcome(order_b) == "rejected: out-of-stock"

    assert shop.stock() == {"on_hand": 1}
    assert shop.statement() == ["charge", "refund"]


def test_tcc_hides_the_charge_but_its_hold_still_rejects_another_order(shop: Shop) -> None:
    with shop.order_a_waiting_at_shipping("tcc", on_hand=1, quantity=1):
        assert shop.stock() == {"reserved": 1}
        assert shop.statement() == []
        order_b = shop.place("tcc", quantity=1)
        assert shop.outcome(order_b) == "rejected: out-of-stock"

    assert shop.stock() == {"on_hand": 1}
    assert shop.statement() == []


def test_two_phase_commit_makes_another_order_wait_for_the_outcome(shop: Shop) -> None:
    with shop.order_a_waiting_at_shipping("twophase", on_hand=1, quantity=1):
        assert shop.stock() == {"on_hand": 1}
        assert shop.statement() == []
        order_b = shop.place("twophase", quantity=1)
        shop.wait_until_blocked_at_inventory()

    assert shop.outcome(order_b) == "confirmed"
    assert shop.stock() == {"sold": 1}
    assert shop.statement() == []


@pytest.mark.parametrize("mode", SAFE_COORDINATIONS)
def test_undoing_an_order_keeps_the_deduction_of_another(shop: Shop, mode: str) -> None:
    with shop.order_a_waiting_at_shipping(mode, on_hand=10, quantity=2):
        order_b = shop.place(mode, quantity=3)
        if mode == "twophase":
            shop.wait_until_blocked_at_inventory()
        else:
            assert shop.outcome(order_b) == "confirmed"

    assert shop.outcome(order_b) == "confirmed"
    assert shop.stock() == {"on_hand": 7, "sold": 3}
