"""Commands of the payment service, which begin an operation or record the payment provider's result for it."""

import msgspec

from dockyard.errors import InvalidRequestError
from dockyard.participant.barrier import BarrierClaimRequest, BarrierKey, ExecutionMode, Operation
from dockyard.participant.commands import build_claim_request
from payment.domain import CHARGE, Payment, ProviderVerdict, validate_payment


class BeginCharge(msgspec.Struct, frozen=True):
    """Command to start charging or authorising a card, depending on the payment's status.

    `lease_ms` is how long an authorisation is held before the service queries the transaction's outcome.
    """

    claim_request: BarrierClaimRequest
    payment: Payment
    lease_ms: int = 0


class BeginCapture(msgspec.Struct, frozen=True):
    """Command to start capturing an authorised payment."""

    claim_request: BarrierClaimRequest


class BeginRefundOrVoid(msgspec.Struct, frozen=True):
    """Command to start compensating a payment: a charge is refunded and an authorisation is voided.

    If `publish_result` is true, the outcome is published as a checkout event.
    """

    claim_request: BarrierClaimRequest
    publish_result: bool = False


class OpenAccount(msgspec.Struct, frozen=True):
    """Command to create or rename a customer account."""

    claim_request: BarrierClaimRequest
    account_id: str
    name: str


BeginCommand = BeginCharge | BeginCapture | BeginRefundOrVoid | OpenAccount


# A settle command records the provider's result. Its `payment` is the state at the time of the provider call.
class SettleCharge(msgspec.Struct, frozen=True):
    key: BarrierKey
    payment: Payment
    verdict: ProviderVerdict


class SettleCapture(msgspec.Struct, frozen=True):
    key: BarrierKey
    payment: Payment


class SettleVoid(msgspec.Struct, frozen=True):
    key: BarrierKey
    payment: Payment


class SettleRefund(msgspec.Struct, frozen=True):
    key: BarrierKey
    payment: Payment


SettleCommand = SettleCharge | SettleCapture | SettleVoid | SettleRefund


def build_charge_command(
    payment: Payment, mode: ExecutionMode = ExecutionMode.IMMEDIATE, lease_ms: int = 0
) -> BeginCharge:
    """Build the command to charge or authorise a payment. Raise `InvalidRequestError` if the payment is invalid."""
    validate_payment(payment)
    payload = f"{payment.account_id}\0{payment.amount}\0{payment.card}"
    key = BarrierKey(payment.transaction_id, payment.step, Operation.DO)
    return BeginCharge(_build_claim_request(key, payload, mode), payment, lease_ms)


def build_capture_command(
    transaction_id: str, step: str = CHARGE, mode: ExecutionMode = ExecutionMode.IMMEDIATE
) -> BeginCapture:
    """Build the command to capture a transaction's authorised payment."""
    return BeginCapture(_build_claim_request(BarrierKey(transaction_id, step, Operation.CONFIRM), "", mode))


def build_refund_command(
    transaction_id: str,
    step: str = CHARGE,
    mode: ExecutionMode = ExecutionMode.IMMEDIATE,
    *,
    publish_result: bool = False,
) -> BeginRefundOrVoid:
    """Build the command to refund a transaction's charge or void its authorisation."""
    return BeginRefundOrVoid(
        _build_claim_request(BarrierKey(transaction_id, step, Operation.UNDO), "", mode), publish_result
    )


def build_completion_command(
    transaction_id: str, operation: Operation, mode: ExecutionMode
) -> BeginCapture | BeginRefundOrVoid:
    """Build the command that completes an authorised payment: capture to confirm, void or refund to undo."""
    build = build_capture_command if operation is Operation.CONFIRM else build_refund_command
    return build(transaction_id, mode=mode)


def build_open_account_command(key: str, account_id: str, name: str) -> OpenAccount:
    """Build the command to create or rename an account under an idempotency key."""
    claim_request = _build_claim_request(
        BarrierKey(f"key:{key}", "open-account", Operation.DO), f"{account_id}\0{name}", ExecutionMode.IMMEDIATE
    )
    return OpenAccount(claim_request, account_id, name)


def _build_claim_request(key: BarrierKey, payload: str, mode: ExecutionMode) -> BarrierClaimRequest:
    """Build the request that claims a payment command's idempotency record, which detects duplicates.

    Raises:
        InvalidRequestError: If a command in reserve or prepare mode has a step other than `charge`.
    """
    if mode is not ExecutionMode.IMMEDIATE and key.step != CHARGE:
        raise InvalidRequestError(f"step must be {CHARGE} in reserve or prepare mode")
    return build_claim_request(key, payload.encode(), mode)


def settle_key(command: SettleCommand) -> tuple[str, str]:
    """Return the (transaction id, step) pair that identifies the payment to which a provider's result belongs."""
    return command.key.transaction_id, command.key.step
