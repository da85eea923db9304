"""A command: one effect, under the key that lets it happen once."""

import hashlib
from typing import Generic, Protocol, TypeVar

import msgspec

from libs.kernel.errors import Invalid
from libs.kernel.fields import check
from libs.participant.barrier import Entry, ExecutionMode, Key, Operation

E_co = TypeVar("E_co", covariant=True)

# A prepared transaction is named after its own: PostgreSQL takes 199 bytes, and ours has a prefix.
PREPARED_LETTERS_MAX = 180


class Claimable(Protocol):
    """Whatever an effect is to its service, the barrier knows it by its entry."""

    @property
    def entry(self) -> Entry: ...


class Command(msgspec.Struct, Generic[E_co], frozen=True):
    entry: Entry
    effect: E_co


def entry_of(key: Key, asked: bytes, mode: ExecutionMode = ExecutionMode.IMMEDIATE) -> Entry:
    """The claim of an effect; `asked` tells a repeat from another request under the same key.

    Raises Invalid for a key that no effect can have.
    """
    check("transaction_id", key.transaction_id)
    check("step", key.step)
    # What could never be prepared can be taken back all the same.
    if (
        key.operation is Operation.DO
        and mode is ExecutionMode.PREPARE
        and len(key.transaction_id) > PREPARED_LETTERS_MAX
    ):
        raise Invalid(f"the transaction_id of what is prepared has at most {PREPARED_LETTERS_MAX} characters")
    return Entry(key, hashlib.sha256(asked).digest(), mode=mode)


def transaction_of(command: Claimable) -> str:
    return command.entry.key.transaction_id


def batch_key(command: Claimable) -> tuple[str, str]:
    """Commands about one effect never share a batch."""
    return command.entry.key.transaction_id, command.entry.key.step
