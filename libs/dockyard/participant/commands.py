"""The types of the commands that a saga participant executes, and helpers for their idempotency keys."""

import hashlib
from typing import Generic, Protocol, TypeVar

import msgspec

from dockyard.errors import InvalidRequestError
from dockyard.participant.barrier import BarrierClaimRequest, BarrierKey, ExecutionMode, Operation
from dockyard.validation import KEYWORD, TRANSACTION_ID

E_co = TypeVar("E_co", covariant=True)

# The name of a prepared transaction is a prefix plus the transaction id, and PostgreSQL allows 199 bytes.
PREPARED_ID_LENGTH_MAX = 180


class IdempotentCommand(Protocol):
    """The interface of a command that carries an idempotency key, so that its duplicates can be detected."""

    @property
    def claim_request(self) -> BarrierClaimRequest:
        """The command's idempotency key and payload hash, which are recorded to detect duplicates."""
        ...


class ParticipantCommand(msgspec.Struct, Generic[E_co], frozen=True):
    """A command for a saga participant: its idempotency key and payload hash, and the business change to apply."""

    claim_request: BarrierClaimRequest
    effect: E_co


def build_claim_request(
    key: BarrierKey, payload: bytes, mode: ExecutionMode = ExecutionMode.IMMEDIATE
) -> BarrierClaimRequest:
    """Build the request that records a command's idempotency key, with the SHA-256 hash of its payload.

    The hash distinguishes a duplicate from a different request with the same key.

    Raises:
        InvalidRequestError: If the transaction id or the step is malformed, or the id is too long for a prepare.
    """
    TRANSACTION_ID.check("transaction_id", key.transaction_id)
    KEYWORD.check("step", key.step)
    # Only the prepare is checked: the rollback of a transaction that could not be prepared must still succeed.
    if (
        key.operation is Operation.DO
        and mode is ExecutionMode.PREPARE
        and len(key.transaction_id) > PREPARED_ID_LENGTH_MAX
    ):
        raise InvalidRequestError(
            f"the transaction_id of a prepare may have at most {PREPARED_ID_LENGTH_MAX} characters"
        )
    return BarrierClaimRequest(key, hashlib.sha256(payload).digest(), mode=mode)


def get_transaction_id(command: IdempotentCommand) -> str:
    """Return the id of the distributed transaction that a command belongs to."""
    return command.claim_request.key.transaction_id


def batch_key(command: IdempotentCommand) -> tuple[str, str]:
    """Return a command's (transaction id, step), the key by which the batcher keeps related commands apart."""
    return command.claim_request.key.transaction_id, command.claim_request.key.step
