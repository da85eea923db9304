"""What breaks no promise by itself is told all the same."""

from dockyard.audit.records import ForcedRecord, ParkedRecord, Records
from dockyard.audit.remarks import Remark, remarks


def test_parked_messages_and_forced_words_are_remarked_on() -> None:
    records = Records(
        parked=(ParkedRecord("shipping", "shipping-orders", "ord_1", 2, "ValueError: no such zone"),),
        forced=(ForcedRecord("ord_2", "close", "ada", "the customer called"),),
    )
    assert remarks(records) == [
        Remark("dead-letters", ("ord_1",), "shipping: 2 parked by shipping-orders: ValueError: no such zone"),
        Remark("forced-action", ("ord_2",), "ada said `close` against the services' records: the customer called"),
    ]
    assert remarks(Records()) == []
