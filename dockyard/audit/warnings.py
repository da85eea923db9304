"""What breaks no promise by itself and is to be seen beside those that are broken."""

from collections.abc import Iterator
from dataclasses import dataclass

from dockyard.audit.records import AuditRecords


@dataclass(frozen=True, slots=True, order=True)
class AuditWarning:
    """`kind` is dead-letters or forced-action; `ids` find what it is about."""

    kind: str
    ids: tuple[str, ...]
    message: str


def collect_warnings(records: AuditRecords) -> list[AuditWarning]:
    """All of them, sorted."""
    return sorted((*_warn_of_dead_letters(records), *_warn_of_forced_actions(records)))


def _warn_of_dead_letters(records: AuditRecords) -> Iterator[AuditWarning]:
    """What a consumer gave up on has no effect until somebody decides, nor has what came after it on its subject."""
    for record in records.dead_letters:
        message = f"{record.service}: {record.count} parked by {record.consumer_group}: {record.error}"
        yield AuditWarning("dead-letters", (record.subject,), message)


def _warn_of_forced_actions(records: AuditRecords) -> Iterator[AuditWarning]:
    """Whatever is wrong with these orders, somebody took the responsibility for it."""
    for record in records.forced_actions:
        message = f"{record.operator} said `{record.action_type}` against the services' records: {record.justification}"
        yield AuditWarning("forced-action", (record.transaction_id,), message)
