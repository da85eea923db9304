"""Builders of sample orders and sagas for the tests of operator actions, such as retry, skip and close."""

from datetime import UTC, datetime, timedelta

from dockyard.saga.definition import SagaPlan
from dockyard.saga.log import LogRecord, SagaInstance, StoredSaga
from dockyard.saga.log_entries import AnyLogEntry, Started
from dockyard.saga.state_machine import SagaState, fold
from order import domain
from order.admin_ports import SagaActionTarget
from order.domain import ORCHESTRATED, Address, Order, OrderPlaced, PricedLine
from order.saga import CANCELLATION, CancellationSagaInput, to_checkout_input
from shop.money import Money

NOON = datetime(2026, 1, 31, 12, tzinfo=UTC)
LATER = NOON + timedelta(minutes=5)


def make_order(*events: domain.OrderChangeEvent, coordination: str = ORCHESTRATED) -> Order:
    lines = (PricedLine("lamp", 2, Money(4900, "EUR")),)
    address = Address("Ada", "Quay 1", "Hamburg", "20457", "DE")
    return domain.fold([OrderPlaced("ord_1", "ada", lines, Money(9800, "EUR"), address, coordination, NOON), *events])


def make_saga_transaction(saga: SagaPlan, state: SagaState, *records: LogRecord) -> SagaActionTarget:
    is_cancellation = saga.name == CANCELLATION.name
    saga_input = CancellationSagaInput("ord_1") if is_cancellation else to_checkout_input(make_order())
    saga_id = "ord_1/cancel/2" if is_cancellation else "ord_1"
    return SagaActionTarget(
        saga, StoredSaga(SagaInstance(saga_id, saga.name, saga.version, saga_input, "", NOON), "", records), state
    )


def saga_with_log(saga: SagaPlan, *entries: AnyLogEntry) -> SagaActionTarget:
    """Return a sample saga for an operator to act on, whose log contains `Started` followed by `entries`."""
    records = [LogRecord(seq, NOON, entry) for seq, entry in enumerate((Started(), *entries), 1)]
    return make_saga_transaction(saga, fold(record.entry for record in records), *records)
