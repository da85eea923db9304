"""G8 and G10 recomputed: whoever keeps a copy of what another one knows, or acts on what it heard, is compared with it.

A copy follows its owner, so what these rules find may still be on its way: the audit waits for it, and not for ever.
"""

from collections.abc import Iterator

from dockyard.audit.records import AuditRecords
from dockyard.audit.transaction_index import SUCCESSFUL_ORDER_STATUSES, TransactionIndex, Violation
from libs.kernel.money import Money


def check_g8_shipments_released(records: AuditRecords, index: TransactionIndex) -> Iterator[Violation]:
    """The parcel of a confirmed order may leave."""
    for order in records.orders:
        for shipment in index.shipments.get(order.order_id, ()):
            if order.status in SUCCESSFUL_ORDER_STATUSES and shipment.status == "booked":
                ids = (order.order_id, shipment.shipment_id)
                yield Violation(
                    "G8", "shipment-not-released", ids, f"{order.status}, and its shipment was never released"
                )


def check_g8_dispatches_applied(records: AuditRecords, index: TransactionIndex) -> Iterator[Violation]:
    """An order is shipped when its parcel has left, and only then."""
    for order in records.orders:
        is_dispatched = any(shipment.status == "dispatched" for shipment in index.shipments.get(order.order_id, ()))
        if is_dispatched and order.status == "confirmed":
            yield Violation(
                "G8", "dispatch-not-applied", (order.order_id,), "its parcel has left, and it is only confirmed"
            )
        elif order.status == "shipped" and not is_dispatched:
            yield Violation("G8", "shipped-without-dispatch", (order.order_id,), "shipped, and no parcel has left")


def check_g8_prices_replicated(records: AuditRecords, index: TransactionIndex) -> Iterator[Violation]:
    """The order service charges what inventory lists."""
    catalogue = {replicated.sku: replicated for replicated in records.catalogue}
    for listing in records.listings:
        replicated = catalogue.pop(listing.sku, None)
        if replicated is None:
            yield Violation("G8", "product-not-replicated", (listing.sku,), f"listed at revision {listing.revision}")
        elif replicated != listing:
            message = f"copied {Money(replicated.price_minor, replicated.currency)} at {replicated.revision}, "
            message += f"listed {Money(listing.price_minor, listing.currency)} at {listing.revision}"
            yield Violation("G8", "price-mismatch", (listing.sku,), message)
    for sku in catalogue:
        yield Violation("G8", "product-not-in-inventory", (sku,), "inventory does not list it")


def check_g10_read_model_matches_events(records: AuditRecords, index: TransactionIndex) -> Iterator[Violation]:
    """The read model shows each order as its events add up."""
    read_model = {projected.order_id: projected for projected in records.read_model}
    for order in records.orders:
        projected = read_model.pop(order.order_id, None)
        if projected is None:
            yield Violation("G10", "read-model-missing-order", (order.order_id,), f"{order.status} at {order.version}")
        elif projected != order:
            message = f"view {projected.status} at {projected.version}, events {order.status} at {order.version}"
            yield Violation("G10", "read-model-mismatch", (order.order_id,), message)
    for order_id in read_model:
        yield Violation("G10", "read-model-unknown-order", (order_id,), "no events")


REPLICATION_RULES = (
    check_g8_shipments_released,
    check_g8_dispatches_applied,
    check_g8_prices_replicated,
    check_g10_read_model_matches_events,
)
