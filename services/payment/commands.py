"""The payment service's writes outside a checkout."""

from dataclasses import dataclass

from sqlalchemy import delete
from sqlalchemy.dialects.postgresql import insert

from dockyard import Transaction
from dockyard.erasure import ErasureRequest
from payment.checkout_step import charge
from payment.models import Account
from payment.service import card_encryptor, service
from shop.fields import CUSTOMER_ID, TEXT, invalid_field_error
from shop.payment.v1.payment_pb2 import ChargeCard, Charged


async def charge_directly(
    request: ChargeCard, *, transaction_id: str | None, key: str | None = None
) -> Charged:
    """Charge a plain card token outside a checkout. The stored request has only the encrypted token."""
    if request.amount.minor_units <= 0:
        raise invalid_field_error(
            "amount.minor_units", f"must be positive, not {request.amount.minor_units}"
        )

    owner_id = transaction_id
    if transaction_id is None and key is not None:
        owner_id = charge.transaction_id_for(key)

    card = card_encryptor().encrypt(request.card, owner_id or "")
    encrypted = ChargeCard(account_id=request.account_id, amount=request.amount, card=card)

    # Each encryption gives another text, so a retry is recognised by the plain request.
    return await charge(encrypted, transaction_id=transaction_id, key=key, fingerprint=request)


@dataclass(frozen=True)
class OpenAccount:
    account_id: str
    name: str


@service.command()
async def open_account(tx: Transaction, request: OpenAccount) -> None:
    """Create or rename a customer's account."""
    account_id = CUSTOMER_ID.check("account_id", request.account_id)
    name = TEXT.check("name", request.name)

    await tx.session.execute(
        insert(Account)
        .values(account_id=account_id, name=name)
        .on_conflict_do_update(index_elements=[Account.account_id], set_={"name": name})
    )


@service.erasure()
async def erase_account_name(tx: Transaction, request: ErasureRequest) -> None:
    """Erase the name of a customer's account. The payments and the ledger have only its id, and are kept."""
    await tx.session.execute(delete(Account).filter_by(account_id=request.subject))
