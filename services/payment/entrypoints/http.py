"""The REST API of the payment service."""

from datetime import datetime
from typing import Annotated

from fastapi import APIRouter, Depends, Query
from pydantic import Field

from dockyard.http.app import idempotency_key
from dockyard.http.json_bodies import PageToken, RequestBody, ResponseBody, StrictJsonRoute
from dockyard.http.page_tokens import PAGE_SIZE_MAX
from dockyard.participant.audit_trail_responses import AuditTrailOut, trail_to_response
from dockyard.validation import TRANSACTION_ID
from payment.application import PaymentApplicationService
from payment.domain import CHARGE, PaymentStatus
from shop.fields import CURRENCY, ID, TEXT
from shop.money import Money

REFUND = "refund"

AccountId = Annotated[
    str,
    ID,
    Field(description="The customer's account. Orders use their `customer_id`.", examples=["ada"]),
]
PaymentId = Annotated[
    str,
    ID,
    Field(
        description="Replace the example with the `payment_id` of a payment.",
        examples=["pay_01a2b07e47337e338063262182e07f9c"],
    ),
]
TransactionId = Annotated[
    str,
    TRANSACTION_ID,
    Field(description="A transaction id. A checkout uses the id of its order.", examples=["example-1"]),
]
IdempotencyKey = Annotated[str, Depends(idempotency_key)]


class MoneyIn(RequestBody):
    minor_units: int = Field(
        gt=0,
        le=10**12,
        description="The amount in the currency's minor unit: 4999 is 49.99 EUR, but 4999 JPY.",
        examples=[4999],
    )
    currency: Annotated[str, CURRENCY, Field(description="ISO 4217 currency code.", examples=["EUR"])]


class MoneyOut(ResponseBody):
    minor_units: int
    currency: str


class AccountIn(RequestBody):
    account_id: AccountId
    name: Annotated[str, TEXT, Field(description="The account holder.", examples=["Ada Lovelace"])]


class AccountOut(ResponseBody):
    account_id: str
    name: str
    charged: MoneyOut


class PaymentIn(RequestBody):
    """Request body that charges an amount to a customer's card."""

    transaction_id: TransactionId | None = Field(
        default=None,
        description="Identifies the transaction, so that it can be compensated. Defaults to `key:<Idempotency-Key>`.",
        examples=["example-1"],
    )
    account_id: AccountId
    amount: MoneyIn = Field(description="The amount to charge.")
    card_token: Annotated[
        str,
        ID,
        Field(
            description="A test card: `tok_ok`, `tok_declined`, or `tok_flaky` (succeeds after retries).",
            examples=["tok_ok"],
        ),
    ]


class PaymentOut(ResponseBody):
    payment_id: str
    transaction_id: str
    account_id: str
    amount: MoneyOut
    status: PaymentStatus
    decline_code: str
    provider_reference: str
    created_at: datetime


class RefundOut(ResponseBody):
    transaction_id: str
    payment_id: str
    amount: MoneyOut | None


class LedgerPostingOut(ResponseBody):
    posting_id: int
    entry_id: str
    account: str
    amount: MoneyOut
    memo: str
    payment_id: str
    posted_at: datetime


class PostingPageOut(ResponseBody):
    postings: list[LedgerPostingOut]
    next_page_token: str


def create_router(application: PaymentApplicationService) -> APIRouter:
    """Create the router with the REST endpoints of the payment service."""
    routes = APIRouter(prefix="/v1", tags=["payment"], route_class=StrictJsonRoute)

    @routes.post("/accounts", status_code=201)
    async def open_account(body: AccountIn, key: IdempotencyKey) -> AccountOut:
        """Create a customer account, or rename an existing one."""
        return AccountOut.model_validate(await application.open_account(key, body.account_id, body.name))

    @routes.get("/accounts/{account_id}")
    async def get_account(account_id: AccountId) -> AccountOut:
        """Get a customer account with its balance: charges minus refunds."""
        return AccountOut.model_validate(await application.get_account(account_id))

    @routes.get("/accounts/{account_id}/postings")
    async def list_postings(
        account_id: AccountId,
        page_size: Annotated[int, Query(ge=1, le=PAGE_SIZE_MAX)] = 50,
        page_token: PageToken = "",
    ) -> PostingPageOut:
        """List the ledger postings of an account, newest first."""
        postings, next_page_token = await application.list_postings(account_id, page_token, page_size)
        return PostingPageOut(postings=LedgerPostingOut.from_objects(postings), next_page_token=next_page_token)

    @routes.post("/payments", status_code=201)
    async def charge(body: PaymentIn, key: IdempotencyKey) -> PaymentOut:
        """Charge a card, at most once per transaction id, and return the payment."""
        amount = Money(body.amount.minor_units, body.amount.currency)
        if body.transaction_id is not None:
            payload = (body.transaction_id, body.account_id, amount, body.card_token)
            await application.idempotency_keys.bind(key, CHARGE, payload)
        transaction_id = body.transaction_id or f"key:{key}"
        result = await application.charge(transaction_id, body.account_id, amount, body.card_token)
        return PaymentOut.model_validate(await application.get_payment(result.payment_id))

    @routes.get("/payments/{payment_id}")
    async def get_payment(payment_id: PaymentId) -> PaymentOut:
        """Get a card payment by its id, with its amount, its status and any decline code."""
        return PaymentOut.model_validate(await application.get_payment(payment_id))

    @routes.post("/transactions/{transaction_id:path}/refund")
    async def refund(transaction_id: TransactionId, key: IdempotencyKey) -> RefundOut:
        """Refund a transaction's charge, or void its authorisation.

        If the transaction has not been charged yet, a later charge for it is rejected.
        """
        await application.idempotency_keys.bind(key, REFUND, transaction_id)
        result = await application.refund(transaction_id)
        amount = None if result.amount is None else MoneyOut.model_validate(result.amount)
        return RefundOut(transaction_id=transaction_id, payment_id=result.payment_id, amount=amount)

    @routes.get("/transactions/{transaction_id:path}/trail")
    async def get_trail(transaction_id: TransactionId) -> AuditTrailOut:
        """Get the payment audit trail of a transaction, including how long an authorisation held the money."""
        trail = await application.get_trail(transaction_id)
        return trail_to_response(transaction_id, trail)

    return routes
