"""G8 and G10 recomputed: whoever keeps a copy of what another one knows, or acts on what it heard, is compared with it.

A copy follows its owner, so what these rules find may still be on its way: the audit waits for it, and not for ever.
"""

from collections.abc import Iterator

from dockyard.audit.evidence import KEPT, Evidence, Violation
from dockyard.audit.records import Records
from libs.kernel.money import Money


def g8_shipping_hears_of_confirmed_orders(records: Records, evidence: Evidence) -> Iterator[Violation]:
    """The parcel of a confirmed order may leave."""
    for order in records.orders:
        for shipment in evidence.shipments.get(order.order_id, ()):
            if order.status in KEPT and shipment.status == "booked":
                ids = (order.order_id, shipment.shipment_id)
                yield Violation(
                    "G8", "shipment-not-released", ids, f"{order.status}, and its shipment was never released"
                )


def g8_orders_hear_of_their_parcels(records: Records, evidence: Evidence) -> Iterator[Violation]:
    """An order is shipped when its parcel has left, and only then."""
    for order in records.orders:
        left = any(one.status == "dispatched" for one in evidence.shipments.get(order.order_id, ()))
        if left and order.status == "confirmed":
            yield Violation(
                "G8", "dispatch-not-applied", (order.order_id,), "its parcel has left, and it is only confirmed"
            )
        elif order.status == "shipped" and not left:
            yield Violation("G8", "shipped-without-dispatch", (order.order_id,), "shipped, and no parcel has left")


def g8_prices_are_inventorys(records: Records, evidence: Evidence) -> Iterator[Violation]:
    """The order service charges what inventory lists."""
    copies = {copy.sku: copy for copy in records.copies}
    for listing in records.listings:
        copy = copies.pop(listing.sku, None)
        if copy is None:
            yield Violation("G8", "product-not-replicated", (listing.sku,), f"listed at revision {listing.revision}")
        elif copy != listing:
            message = f"copied {Money(copy.price_minor, copy.currency)} at {copy.revision}, "
            message += f"listed {Money(listing.price_minor, listing.currency)} at {listing.revision}"
            yield Violation("G8", "price-mismatch", (listing.sku,), message)
    for sku in copies:
        yield Violation("G8", "product-not-in-inventory", (sku,), "inventory does not list it")


def g10_view_equals_events(records: Records, evidence: Evidence) -> Iterator[Violation]:
    """The read model shows each order as its events add up."""
    views = {view.order_id: view for view in records.views}
    for order in records.orders:
        view = views.pop(order.order_id, None)
        if view is None:
            yield Violation("G10", "read-model-missing-order", (order.order_id,), f"{order.status} at {order.version}")
        elif view != order:
            message = f"view {view.status} at {view.version}, events {order.status} at {order.version}"
            yield Violation("G10", "read-model-mismatch", (order.order_id,), message)
    for order_id in views:
        yield Violation("G10", "read-model-unknown-order", (order_id,), "no events")


FOLLOWING = (
    g8_shipping_hears_of_confirmed_orders,
    g8_orders_hear_of_their_parcels,
    g8_prices_are_inventorys,
    g10_view_equals_events,
)
