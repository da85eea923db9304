"""What payment can be told to do: begin an effect, and write down what the card processor said of it."""

import msgspec

from libs.kernel.errors import Invalid
from libs.participant.barrier import Entry, ExecutionMode, Key, Operation
from libs.participant.commands import entry_of
from services.payment.domain import CHARGE, Payment, Verdict, checked


class BeginCharge(msgspec.Struct, frozen=True):
    """To be charged, or authorised, as the payment's status says; then it asks after `lease_ms` what became of it."""

    entry: Entry
    payment: Payment
    lease_ms: int = 0


class BeginCapture(msgspec.Struct, frozen=True):
    entry: Entry


class BeginRefund(msgspec.Struct, frozen=True):
    """Takes back what there is: a charge is refunded, an authorisation given up. `publish_result`: somebody waits for it."""

    entry: Entry
    publish_result: bool = False


class OpenAccount(msgspec.Struct, frozen=True):
    entry: Entry
    account_id: str
    name: str


Begin = BeginCharge | BeginCapture | BeginRefund | OpenAccount


# Each with the payment as it was when the processor was asked.
class SettleCharge(msgspec.Struct, frozen=True):
    key: Key
    payment: Payment
    verdict: Verdict


class SettleCapture(msgspec.Struct, frozen=True):
    key: Key
    payment: Payment


class SettleVoid(msgspec.Struct, frozen=True):
    key: Key
    payment: Payment


class SettleRefund(msgspec.Struct, frozen=True):
    key: Key
    payment: Payment


Settle = SettleCharge | SettleCapture | SettleVoid | SettleRefund


def charging(payment: Payment, mode: ExecutionMode = ExecutionMode.IMMEDIATE, lease_ms: int = 0) -> BeginCharge:
    """The command to charge, or to authorise. Raises Invalid."""
    checked(payment)
    asked = f"{payment.account_id}\0{payment.amount}\0{payment.card}"
    key = Key(payment.transaction_id, payment.step, Operation.DO)
    return BeginCharge(_entry(key, asked, mode), payment, lease_ms)


def capturing(transaction_id: str, step: str = CHARGE, mode: ExecutionMode = ExecutionMode.IMMEDIATE) -> BeginCapture:
    """The command to take what was authorised. Raises Invalid."""
    return BeginCapture(_entry(Key(transaction_id, step, Operation.CONFIRM), "", mode))


def taking_back(
    transaction_id: str,
    step: str = CHARGE,
    mode: ExecutionMode = ExecutionMode.IMMEDIATE,
    *,
    publish_result: bool = False,
) -> BeginRefund:
    """The command to take a charge back, however it was made. Raises Invalid."""
    return BeginRefund(_entry(Key(transaction_id, step, Operation.UNDO), "", mode), publish_result)


def ending(transaction_id: str, operation: Operation, mode: ExecutionMode) -> BeginCapture | BeginRefund:
    """The command to take what is authorised, or prepared, for good, or to take it back."""
    end = capturing if operation is Operation.CONFIRM else taking_back
    return end(transaction_id, mode=mode)


def opening(key: str, account_id: str, name: str) -> OpenAccount:
    """The command to open an account, or to rename it."""
    entry = _entry(Key(f"key:{key}", "open-account", Operation.DO), f"{account_id}\0{name}", ExecutionMode.IMMEDIATE)
    return OpenAccount(entry, account_id, name)


def _entry(key: Key, asked: str, mode: ExecutionMode) -> Entry:
    """Raises Invalid."""
    if mode is not ExecutionMode.IMMEDIATE and key.step != CHARGE:
        raise Invalid(f"the step of what is held or prepared is {CHARGE}")
    return entry_of(key, asked.encode(), mode)


def settle_key(command: Settle) -> tuple[str, str]:
    return command.key.transaction_id, command.key.step
