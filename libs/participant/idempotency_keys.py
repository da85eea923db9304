"""Idempotency-Keys of requests whose body names a transaction: the transaction makes them safe to repeat.

The key belongs to its request all the same, and to no other from then on.
"""

from typing import Any

import msgspec
from msgspec.structs import replace

from libs.participant.barrier import BarrierKey, FingerprintMismatch, Operation
from libs.participant.commands import build_claim_request
from libs.participant.results import key_reused_error
from libs.participant.unit_of_work import UnitOfWorkFactory


class IdempotencyKeyStore:
    """Remembers which request a key belongs to; of what was asked, only a hash."""

    def __init__(self, units: UnitOfWorkFactory[Any]) -> None:
        self._units = units

    async def bind(self, key: str, operation: str, request: Any) -> None:
        """Ties the key to this request. Raises Mismatch when it is another's."""
        claim_request = build_claim_request(
            BarrierKey(f"key:{key}", operation, Operation.DO), msgspec.json.encode(request)
        )
        async with self._units.open() as unit:
            (claim,) = await unit.barrier.claim([replace(claim_request, result=b"{}")])
        if isinstance(claim, FingerprintMismatch):
            raise key_reused_error()
