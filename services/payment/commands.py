"""What payment can be told to do: begin an effect, and write down what the card processor said of it."""

import msgspec

from libs.kernel.errors import InvalidRequestError
from libs.participant.barrier import BarrierKey, ClaimRequest, ExecutionMode, Operation
from libs.participant.commands import build_claim_request
from services.payment.domain import CHARGE, Payment, ProviderVerdict, validate_payment


class BeginCharge(msgspec.Struct, frozen=True):
    """To be charged, or authorised, as the payment's status says; then it asks after `lease_ms` what became of it."""

    claim_request: ClaimRequest
    payment: Payment
    lease_ms: int = 0


class BeginCapture(msgspec.Struct, frozen=True):
    claim_request: ClaimRequest


class BeginRefund(msgspec.Struct, frozen=True):
    """Takes back what there is: a charge is refunded, an authorisation given up. `publish_result`: somebody waits for it."""

    claim_request: ClaimRequest
    publish_result: bool = False


class OpenAccount(msgspec.Struct, frozen=True):
    claim_request: ClaimRequest
    account_id: str
    name: str


BeginCommand = BeginCharge | BeginCapture | BeginRefund | OpenAccount


# Each with the payment as it was when the processor was asked.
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
    """The command to charge, or to authorise. Raises Invalid."""
    validate_payment(payment)
    payload = f"{payment.account_id}\0{payment.amount}\0{payment.card}"
    key = BarrierKey(payment.transaction_id, payment.step, Operation.DO)
    return BeginCharge(_build_claim_request(key, payload, mode), payment, lease_ms)


def build_capture_command(
    transaction_id: str, step: str = CHARGE, mode: ExecutionMode = ExecutionMode.IMMEDIATE
) -> BeginCapture:
    """The command to take what was authorised. Raises Invalid."""
    return BeginCapture(_build_claim_request(BarrierKey(transaction_id, step, Operation.CONFIRM), "", mode))


def build_refund_command(
    transaction_id: str,
    step: str = CHARGE,
    mode: ExecutionMode = ExecutionMode.IMMEDIATE,
    *,
    publish_result: bool = False,
) -> BeginRefund:
    """The command to take a charge back, however it was made. Raises Invalid."""
    return BeginRefund(_build_claim_request(BarrierKey(transaction_id, step, Operation.UNDO), "", mode), publish_result)


def build_completion_command(
    transaction_id: str, operation: Operation, mode: ExecutionMode
) -> BeginCapture | BeginRefund:
    """The command to take what is authorised, or prepared, for good, or to take it back."""
    build = build_capture_command if operation is Operation.CONFIRM else build_refund_command
    return build(transaction_id, mode=mode)


def build_open_account_command(key: str, account_id: str, name: str) -> OpenAccount:
    """The command to open an account, or to rename it."""
    claim_request = _build_claim_request(
        BarrierKey(f"key:{key}", "open-account", Operation.DO), f"{account_id}\0{name}", ExecutionMode.IMMEDIATE
    )
    return OpenAccount(claim_request, account_id, name)


def _build_claim_request(key: BarrierKey, payload: str, mode: ExecutionMode) -> ClaimRequest:
    """Raises Invalid."""
    if mode is not ExecutionMode.IMMEDIATE and key.step != CHARGE:
        raise InvalidRequestError(f"the step of what is held or prepared is {CHARGE}")
    return build_claim_request(key, payload.encode(), mode)


def settle_key(command: SettleCommand) -> tuple[str, str]:
    return command.key.transaction_id, command.key.step
