"""Idempotency-Keys of requests whose body names a transaction: the transaction makes them safe to repeat.

The key belongs to its request all the same, and to no other from then on.
"""

from typing import Any

import msgspec
from msgspec.structs import replace

from libs.participant.answers import another_request
from libs.participant.barrier import Key, Mismatch, Operation
from libs.participant.commands import entry_of
from libs.participant.unit_of_work import UnitsOfWork


class RequestKeys:
    """Remembers which request a key belongs to; of what was asked, only a hash."""

    def __init__(self, units: UnitsOfWork[Any]) -> None:
        self._units = units

    async def bind(self, key: str, operation: str, asked: Any) -> None:
        """Ties the key to this request. Raises Mismatch when it is another's."""
        entry = entry_of(Key(f"key:{key}", operation, Operation.DO), msgspec.json.encode(asked))
        async with self._units.open() as unit:
            (claim,) = await unit.barrier.claim([replace(entry, answer=b"{}")])
        if isinstance(claim, Mismatch):
            raise another_request()
