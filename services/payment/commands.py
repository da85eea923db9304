"""What payment can be told to do: begin an effect, and write down what the card processor said of it."""

import msgspec

from libs.kernel.errors import Invalid
from libs.participant.barrier import Entry, Key, Manner, Operation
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


def charging(payment: Payment, manner: Manner = Manner.AT_ONCE, lease_ms: int = 0) -> BeginCharge:
    """The command to charge, or to authorise. Raises Invalid."""
    checked(payment)
    asked = f"{payment.account_id}\0{payment.amount}\0{payment.card}"
    key = Key(payment.transaction_id, payment.step, Operation.DO)
    return BeginCharge(_entry(key, asked, manner), payment, lease_ms)


def capturing(transaction_id: str, step: str = CHARGE, manner: Manner = Manner.AT_ONCE) -> BeginCapture:
    """The command to take what was authorised. Raises Invalid."""
    return BeginCapture(_entry(Key(transaction_id, step, Operation.CONFIRM), "", manner))


def taking_back(
    transaction_id: str, step: str = CHARGE, manner: Manner = Manner.AT_ONCE, *, publish_result: bool = False
) -> BeginRefund:
    """The command to take a charge back, however it was made. Raises Invalid."""
    return BeginRefund(_entry(Key(transaction_id, step, Operation.UNDO), "", manner), publish_result)


def ending(transaction_id: str, operation: Operation, manner: Manner) -> BeginCapture | BeginRefund:
    """The command to take what is authorised, or prepared, for good, or to take it back."""
    end = capturing if operation is Operation.CONFIRM else taking_back
    return end(transaction_id, manner=manner)


def opening(key: str, account_id: str, name: str) -> OpenAccount:
    """The command to open an account, or to rename it."""
    entry = _entry(Key(f"key:{key}", "open-account", Operation.DO), f"{account_id}\0{name}", Manner.AT_ONCE)
    return OpenAccount(entry, account_id, name)


def _entry(key: Key, asked: str, manner: Manner) -> Entry:
    """Raises Invalid."""
    if manner is not Manner.AT_ONCE and key.step != CHARGE:
        raise Invalid(f"the step of what is held or prepared is {CHARGE}")
    return entry_of(key, asked.encode(), manner)


def settle_key(command: Settle) -> tuple[str, str]:
    return command.key.transaction_id, command.key.step
