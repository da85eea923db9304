"""Requests to the simulated payment provider."""

from typing import Any

import httpx


async def charge(
    psp: httpx.AsyncClient,
    key: str,
    card: str = "tok_ok",
    amount: int = 4900,
    reference: str = "",
    **extra: Any,
) -> httpx.Response:
    body = {
        "amount_minor": amount,
        "currency": "EUR",
        "card_token": card,
        "reference": reference or key,
        **extra,
    }
    return await psp.post("/v1/charges", json=body, headers={"Idempotency-Key": key})


async def authorise(
    psp: httpx.AsyncClient, key: str, card: str = "tok_ok", amount: int = 4900
) -> httpx.Response:
    return await charge(psp, key, card, amount, capture=False)


async def reverse(psp: httpx.AsyncClient, key: str, amount: int = 4900) -> httpx.Response:
    """Void a card authorisation by its idempotency key, even if the provider has not received it yet."""
    body = {"key": key, "amount_minor": amount, "currency": "EUR", "reference": key}
    return await psp.post("/v1/voids", json=body)


async def list_charges(psp: httpx.AsyncClient, **query: str | int) -> list[dict[str, Any]]:
    return list((await psp.get("/v1/charges", params=query)).json()["charges"])
