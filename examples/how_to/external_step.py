"""A service whose saga issues and activates a card through the HTTP API of a card issuer."""

from fastapi import Security
from pydantic import BaseModel

from dockyard import (
    ExternalCall,
    IdempotencyKey,
    RejectedError,
    Saga,
    SagaRun,
    Service,
    Transaction,
    authenticate,
)


class Application(BaseModel):
    holder_id: str
    limit: int


class Card(BaseModel):
    id: str


service = Service("accounts")
issuer = service.http_client("issuer")
opening = Saga("open-account", input=Application)


@opening.external(service_clients_only=True)
async def issue_card(call: ExternalCall, run: SagaRun[Application]) -> Card:
    body = {"holder_id": run.input.holder_id}
    headers = {"Idempotency-Key": call.idempotency_key}
    response = await issuer().post("/cards", json=body, headers=headers)

    response.raise_for_status()
    return Card.model_validate(response.json())


@issue_card.compensate
async def close_card(call: ExternalCall, run: SagaRun[Application], card: Card) -> None:
    response = await issuer().put(f"/cards/{card.id}/closure")
    response.raise_for_status()


@opening.external(pivot=True, service_clients_only=True)
async def activate_card(call: ExternalCall, run: SagaRun[Application]) -> None:
    card = run[issue_card]
    response = await issuer().put(f"/cards/{card.id}/activation", json={"limit": run.input.limit})

    if response.status_code == 422:
        raise RejectedError("the issuer refused the limit", code="limit-refused")
    response.raise_for_status()


sagas = service.coordinator(opening)


class Account(BaseModel):
    id: str


@service.command()
async def open_account(tx: Transaction, application: Application) -> Account:
    account = Account(id=tx.new_id("account"))
    sagas.start(tx, opening, account.id, application)
    return account


@service.app.post("/accounts", status_code=202, dependencies=[Security(authenticate)])
async def apply(application: Application, key: IdempotencyKey) -> Account:
    return await open_account(application, key=key)
