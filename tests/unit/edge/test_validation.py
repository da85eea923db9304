"""Messages are checked field by field, and refusing one costs less than reading it."""

import pytest
from google.protobuf.message import Message

from dockyard_contracts.inventory.v1 import inventory_pb2
from dockyard_contracts.kernel.v1 import kernel_pb2
from dockyard_contracts.order.v1 import order_pb2
from dockyard_contracts.participant.v1 import participant_pb2
from libs.edge import validation
from libs.edge.grpc import COMMANDS_BYTES_MAX
from libs.edge.validation import PARTS_MAX, TEXTS_MAX, check_fields
from libs.kernel.errors import Invalid
from libs.kernel.fields import FIELDS
from libs.saga.remote import COMMANDS_PER_CALL_MAX
from services.order.domain import LINES_MAX


@pytest.mark.parametrize(
    ("message", "field"),
    [
        (order_pb2.PlaceOrderRequest(lines=[kernel_pb2.Line()] * (PARTS_MAX + 1)), "lines"),
        (inventory_pb2.ListProductsRequest(skus=[""] * (TEXTS_MAX + 1)), "skus"),
    ],
)
def test_a_list_with_more_than_any_request_has_is_not_looked_at(
    message: Message, field: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(validation, "enumerate", lambda _: pytest.fail("it was looked at"), raising=False)
    with pytest.raises(Invalid) as refused:
        check_fields(message)
    assert refused.value.fields.keys() == {field}


def test_a_wrong_field_is_named_by_its_place() -> None:
    line, wrong = kernel_pb2.Line(sku="lamp", quantity=1), kernel_pb2.Line(sku="\0", quantity=1)
    with pytest.raises(Invalid) as refused:
        check_fields(order_pb2.PlaceOrderRequest(customer_id="cust-1", lines=[line, wrong]))
    assert refused.value.fields.keys() == {"lines.1.sku"}


def test_the_largest_batch_of_commands_fits_into_a_message() -> None:
    context = participant_pb2.CommandContext(
        transaction_id="o" * 64, step="reserve", baggage="b" * 8192, tracestate="t" * 512
    )
    lines = [kernel_pb2.Line(sku="s" * FIELDS["sku"].letters_max, quantity=10_000)] * LINES_MAX
    command = inventory_pb2.Command(context=context, deduct_stock=inventory_pb2.DeductStock(lines=lines))
    batch = inventory_pb2.ExecuteRequest(commands=[command] * COMMANDS_PER_CALL_MAX)
    assert COMMANDS_BYTES_MAX / 2 < batch.ByteSize() < COMMANDS_BYTES_MAX
