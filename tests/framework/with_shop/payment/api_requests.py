"""Requests to the payment service over REST and gRPC."""

from typing import Any

import httpx

from dockyard.v1 import participant_pb2
from shop.actions import CHARGE
from shop.kernel.v1 import kernel_pb2
from shop.payment.v1 import payment_pb2
from tests.framework.with_shop.payment.api_harness import PaymentApiClients
from tests.support.participant_commands import CONFIRM, DO, UNDO, make_command, send_batch


async def post(
    payment: PaymentApiClients, path: str, body: Any = None, key: str = "k"
) -> httpx.Response:
    return await payment.http.post(path, json=body, headers={"Idempotency-Key": key} if key else {})


def payment_body(card: str = "tok_ok", amount: int = 4900, **extra: str) -> dict[str, Any]:
    return {
        "account_id": "ada",
        "amount": {"minor_units": amount, "currency": "EUR"},
        "card_token": card,
        **extra,
    }


async def provider_net_amounts(psp: httpx.AsyncClient) -> list[int]:
    """Return the amount of each captured charge at the payment provider, net of refunds."""
    charges = (await psp.get("/v1/charges")).json()["charges"]
    return [
        item["amount_minor"] - item["refunded_minor"]
        for item in charges
        if item["status"] == "captured"
    ]


EUR_49 = kernel_pb2.Money(minor_units=4900, currency="EUR")


def build_command(
    transaction_id: str,
    operation: participant_pb2.Operation.ValueType = DO,
    card: str = "tok_ok",
    **context: Any,
) -> participant_pb2.Command:
    charge = payment_pb2.ChargeCard(account_id="ada", amount=EUR_49, card=card)
    return make_command(CHARGE, charge, transaction_id, operation, **context)


async def execute_batch(
    payment: PaymentApiClients, *commands: participant_pb2.Command
) -> list[str]:
    """Send commands to payment's `ExecuteBatch` RPC, and summarise each result, such as "charged"."""
    results = await send_batch(payment.channel, *commands)
    return list(map(_summarise_result, commands, results, strict=True))


def _summarise_result(command: participant_pb2.Command, result: participant_pb2.Result) -> str:
    if result.HasField("fault"):
        return f"{result.fault.code} {participant_pb2.FaultKind.Name(result.fault.kind).removeprefix('FAULT_KIND_')}"
    return (
        result.rejection.code
        or {DO: "charged", CONFIRM: "captured", UNDO: "refunded"}[command.operation]
    )


async def retry_until_finished(payment: PaymentApiClients, request: participant_pb2.Command) -> str:
    while (summary := (await execute_batch(payment, request))[0]).startswith("request-in-progress"):
        pass
    return summary
