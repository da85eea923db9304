"""A command: one effect, under the key that lets it happen once."""

import hashlib
from typing import Generic, Protocol, TypeVar

import msgspec

from libs.kernel.errors import InvalidRequestError
from libs.kernel.field_constraints import validate_field
from libs.participant.barrier import BarrierKey, ClaimRequest, ExecutionMode, Operation

E_co = TypeVar("E_co", covariant=True)

# A prepared transaction is named after its own: PostgreSQL takes 199 bytes, and ours has a prefix.
PREPARED_ID_LENGTH_MAX = 180


class IdempotentCommand(Protocol):
    """Whatever an effect is to its service, the barrier knows it by its entry."""

    @property
    def claim_request(self) -> ClaimRequest: ...


class Command(msgspec.Struct, Generic[E_co], frozen=True):
    claim_request: ClaimRequest
    effect: E_co


def build_claim_request(key: BarrierKey, payload: bytes, mode: ExecutionMode = ExecutionMode.IMMEDIATE) -> ClaimRequest:
    """The claim of an effect; `asked` tells a repeat from another request under the same key.

    Raises Invalid for a key that no effect can have.
    """
    validate_field("transaction_id", key.transaction_id)
    validate_field("step", key.step)
    # What could never be prepared can be taken back all the same.
    if (
        key.operation is Operation.DO
        and mode is ExecutionMode.PREPARE
        and len(key.transaction_id) > PREPARED_ID_LENGTH_MAX
    ):
        raise InvalidRequestError(
            f"the transaction_id of what is prepared has at most {PREPARED_ID_LENGTH_MAX} characters"
        )
    return ClaimRequest(key, hashlib.sha256(payload).digest(), mode=mode)


def get_transaction_id(command: IdempotentCommand) -> str:
    return command.claim_request.key.transaction_id


def batch_key(command: IdempotentCommand) -> tuple[str, str]:
    """Commands about one effect never share a batch."""
    return command.claim_request.key.transaction_id, command.claim_request.key.step
