"""A service whose saga charges a card through an unmodified gRPC service."""

from datetime import timedelta

from fastapi import Security
from pydantic import BaseModel, Field

from dockyard import (
    ExternalCall,
    GrpcRefusalError,
    IdempotencyKey,
    RejectedError,
    Saga,
    SagaRun,
    Service,
    Transaction,
    authenticate,
)
from examples.other_languages.payments.v1.payments_pb2 import ChargeRequest, RefundRequest
from examples.other_languages.payments.v1.payments_pb2_grpc import PaymentServiceStub

PRICE_CENTS = 2500


class Purchase(BaseModel):
    show: str = Field(max_length=64)
    card_token: str = Field(max_length=64)


class Charge(BaseModel):
    id: str


TIMEOUT_SECONDS = 3

service = Service("tickets")
payments = service.grpc_client("payments")
buying = Saga("buy-ticket", input=Purchase)


@buying.external(key_lifetime=timedelta(0), service_clients_only=True)
async def charge_card(call: ExternalCall, run: SagaRun[Purchase]) -> Charge:
    stub = payments().stub(PaymentServiceStub)
    request = ChargeRequest(card_token=run.input.card_token, amount_cents=PRICE_CENTS)

    try:
        response = await payments().send(stub.Charge, request, timeout_seconds=TIMEOUT_SECONDS)
    except GrpcRefusalError as error:
        if error.code == "grpc-failed-precondition":
            raise RejectedError("the card was declined", code="card-declined") from error
        raise

    return Charge(id=response.charge_id)


@charge_card.compensate
async def refund(call: ExternalCall, run: SagaRun[Purchase], charge: Charge) -> None:
    stub = payments().stub(PaymentServiceStub)
    request = RefundRequest(charge_id=charge.id)
    await payments().send(stub.Refund, request, timeout_seconds=TIMEOUT_SECONDS)


@buying.pivot
async def issue_ticket(tx: Transaction, run: SagaRun[Purchase]) -> None:
    # A stand-in for a write to the service's own tables.
    if run.input.show == "sold-out":
        raise RejectedError("the show is sold out", code="sold-out")


sagas = service.coordinator(buying)


@service.app.post("/tickets", dependencies=[Security(authenticate)])
async def buy_ticket(purchase: Purchase, key: IdempotencyKey) -> dict[str, str]:
    status = await sagas.run(buying, purchase, key=key)
    return {"id": status.saga_id, "state": status.state}
