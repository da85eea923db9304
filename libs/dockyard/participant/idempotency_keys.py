"""Detection of `Idempotency-Key` reuse for HTTP requests whose body contains a transaction id.

The transaction id already makes such a request idempotent. The key is still bound to the request, so that using it for
a different request fails. See docs/patterns.md.
"""

from typing import Any

import msgspec
from msgspec.structs import replace

from dockyard.participant.barrier import BarrierKey, KeyReusedVerdict, Operation
from dockyard.participant.commands import build_claim_request
from dockyard.participant.stored_results import key_reused_error
from dockyard.participant.unit_of_work import UnitOfWorkFactory


class IdempotencyKeyStore:
    """A store that binds each idempotency key to the hash of the first request that used it."""

    def __init__(self, units: UnitOfWorkFactory[Any]) -> None:
        self._units = units

    async def bind(self, key: str, operation: str, request: Any) -> None:
        """Record which request an idempotency key belongs to, so that reusing the key for another request fails.

        Keys are separate for each `operation`.

        Raises:
            IdempotencyKeyReusedError: If the key is already bound to a different request.
        """
        claim_request = build_claim_request(
            BarrierKey(f"key:{key}", operation, Operation.DO), msgspec.json.encode(request)
        )
        async with self._units.open() as unit:
            (claim,) = await unit.barrier.claim([replace(claim_request, result=b"{}")])
        if isinstance(claim, KeyReusedVerdict):
            raise key_reused_error()
