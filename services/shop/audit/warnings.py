"""Audit warnings about dead letters and forced admin actions, which violate no guarantee by themselves."""

from collections.abc import Iterator
from dataclasses import dataclass

from shop.audit.records import AuditRecords


@dataclass(frozen=True, slots=True, order=True)
class AuditWarning:
    """Audit finding that needs attention but violates no guarantee.

    `kind` is "dead-letters" or "forced-action". `ids` holds the affected ordering key or transaction id.
    """

    kind: str
    ids: tuple[str, ...]
    message: str


def collect_warnings(records: AuditRecords) -> list[AuditWarning]:
    """Return the audit's warnings about dead letters and about admin actions that an operator forced, sorted."""
    return sorted((*_warn_of_dead_letters(records), *_warn_of_forced_actions(records)))


def _warn_of_dead_letters(records: AuditRecords) -> Iterator[AuditWarning]:
    """Yield a warning for each ordering key whose messages are blocked by a dead letter."""
    for record in records.dead_letters:
        message = f"{record.service}: {record.count} blocked in consumer group {record.consumer_group}: {record.error}"
        yield AuditWarning("dead-letters", (record.subject,), message)


def _warn_of_forced_actions(records: AuditRecords) -> Iterator[AuditWarning]:
    """Yield an audit warning for each admin action that an operator forced against the services' records.

    Such an action may explain violations of the same order.
    """
    for record in records.forced_actions:
        message = (
            f"{record.operator} forced `{record.action_type}` against the services' records: {record.justification}"
        )
        yield AuditWarning("forced-action", (record.transaction_id,), message)
