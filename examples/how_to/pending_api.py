"""A service whose action applies for a work permit, which a ministry grants or refuses days later."""

from datetime import timedelta
from typing import Literal

import httpx
from fastapi import Security
from pydantic import BaseModel

from dockyard import Action, ExternalCall, PendingError, RejectedError, Service, authenticate


class PermitRequest(BaseModel):
    passport: str


class Permit(BaseModel):
    id: str
    status: Literal["in-review", "granted", "refused", "withdrawn"]


class Notification(BaseModel):
    reference: str


APPLY_FOR_PERMIT = Action("permits", "apply-for-permit", request=PermitRequest, result=Permit)

service = Service("permits")
ministry = service.http_client("ministry")


@service.external_action(APPLY_FOR_PERMIT, service_clients_only=True)
async def apply(call: ExternalCall, request: PermitRequest) -> Permit:
    body = {"passport": request.passport, "reference": call.transaction_id}
    headers = {"Idempotency-Key": call.idempotency_key}
    response = await ministry().post("/permits", json=body, headers=headers)
    return read_decision(response)


@apply.poll
async def check(call: ExternalCall, request: PermitRequest) -> Permit:
    response = await ministry().get(f"/permits/{call.reference}")
    return read_decision(response)


def read_decision(response: httpx.Response) -> Permit:
    response.raise_for_status()
    permit = Permit.model_validate(response.json())

    if permit.status == "in-review":
        raise PendingError(
            "the ministry reviews the application", timeout=timedelta(days=14), reference=permit.id
        )
    if permit.status != "granted":
        raise RejectedError(f"the application was {permit.status}", code="no-permit")
    return permit


@apply.cancel_pending
async def withdraw(call: ExternalCall, request: PermitRequest) -> None:
    response = await ministry().put(f"/permits/{call.reference}/withdrawal")
    response.raise_for_status()


@apply.compensate
async def surrender(call: ExternalCall, permit: Permit) -> None:
    response = await ministry().put(f"/permits/{permit.id}/surrender")
    response.raise_for_status()


@service.app.post(
    "/notifications", status_code=204, dependencies=[Security(authenticate, scopes=["ministry"])]
)
async def receive_notification(notification: Notification) -> None:
    async with service.transaction() as tx:
        await apply.refresh(tx, notification.reference)
