"""What breaks no promise by itself and is to be seen beside those that are broken."""

from collections.abc import Iterator
from dataclasses import dataclass

from dockyard.audit.records import Records


@dataclass(frozen=True, slots=True, order=True)
class Remark:
    """`kind` is dead-letters or forced-action; `ids` find what it is about."""

    kind: str
    ids: tuple[str, ...]
    message: str


def remarks(records: Records) -> list[Remark]:
    """All of them, sorted."""
    return sorted((*_parked(records), *_forced(records)))


def _parked(records: Records) -> Iterator[Remark]:
    """What a consumer gave up on has no effect until somebody decides, nor has what came after it on its subject."""
    for one in records.parked:
        message = f"{one.service}: {one.count} parked by {one.consumer_group}: {one.error}"
        yield Remark("dead-letters", (one.subject,), message)


def _forced(records: Records) -> Iterator[Remark]:
    """Whatever is wrong with these orders, somebody took the responsibility for it."""
    for one in records.forced:
        message = f"{one.operator} said `{one.action_type}` against the services' records: {one.justification}"
        yield Remark("forced-action", (one.transaction_id,), message)
