"""Tests for audit warnings, which report dead letters and forced admin actions without failing the audit."""

from shop.audit.records import AuditRecords, DeadLetterCountRecord, ForcedAdminActionRecord
from shop.audit.warnings import AuditWarning, collect_warnings


def test_dead_letters_and_forced_actions_produce_warnings() -> None:
    records = AuditRecords(
        dead_letters=(DeadLetterCountRecord("shipping", "shipping-orders", "ord_1", 2, "ValueError: no such zone"),),
        forced_actions=(ForcedAdminActionRecord("ord_2", "close", "ada", "the customer called"),),
    )
    assert collect_warnings(records) == [
        AuditWarning(
            "dead-letters",
            ("ord_1",),
            "shipping: 2 blocked in consumer group shipping-orders: ValueError: no such zone",
        ),
        AuditWarning(
            "forced-action", ("ord_2",), "ada forced `close` against the services' records: the customer called"
        ),
    ]
    assert collect_warnings(AuditRecords()) == []
