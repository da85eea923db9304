"""A service whose action applies for a visa through the HTTP API of a consulate."""

import httpx
from pydantic import BaseModel, Field

from dockyard import Action, ExternalCall, RejectedError, Service, ServiceSettings


class VisaRequest(BaseModel):
    passport: str


class Visa(BaseModel):
    number: int


APPLY_FOR_VISA = Action("visas", "apply-for-visa", request=VisaRequest, result=Visa)


class VisaSettings(ServiceSettings):
    consulate_api_key: str = Field(repr=False)


def add_api_key(request: httpx.Request) -> httpx.Request:
    # Settings are loaded when the service starts, so they cannot be read while this module is imported.
    request.headers["X-API-Key"] = service.settings.consulate_api_key
    return request


service = Service("visas", settings=VisaSettings)
consulate = service.http_client("consulate", auth=add_api_key, timeout=3)


@service.external_action(APPLY_FOR_VISA, service_clients_only=True)
async def apply(call: ExternalCall, request: VisaRequest) -> Visa:
    headers = {"Idempotency-Key": call.idempotency_key}
    response = await consulate().post("/visas", json=request.model_dump(), headers=headers)
    if response.status_code == 422:
        raise RejectedError("the consulate refused the visa", code="visa-refused")

    response.raise_for_status()
    return Visa.model_validate(response.json())


@apply.compensate
async def withdraw(call: ExternalCall, visa: Visa) -> None:
    response = await consulate().put(f"/visas/{visa.number}/withdrawal")
    response.raise_for_status()
