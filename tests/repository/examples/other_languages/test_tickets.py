"""Tests of the guide's gRPC step that need no Node: a plain grpcio server stands in for the payment service."""

import os
import shutil
import subprocess
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import grpc
import pytest

from dockyard_cli.system import HOST
from examples.other_languages import tickets
from examples.other_languages.payments.v1 import payments_pb2, payments_pb2_grpc
from tests.repository.architecture.source_files import ROOT
from tests.repository.docs.file_copies import read_block
from tests.repository.examples.other_languages.node_service import EXAMPLE
from tests.repository.examples.other_languages.sagas import OUTCOMES
from tests.support.running_service import run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

GUIDE = "docs/how-to/use-a-service-in-another-language.md"

ServicerContext = grpc.aio.ServicerContext[Any, Any]


class Payments(payments_pb2_grpc.PaymentServiceServicer):
    def __init__(self) -> None:
        self.address = ""
        self.charges: dict[str, int] = {}
        self.movements: list[str] = []

    async def Charge(
        self, request: payments_pb2.ChargeRequest, context: ServicerContext
    ) -> payments_pb2.ChargeResponse:
        if request.card_token == "tok_declined":
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, "the card was declined")

        charge_id = f"charge-{len(self.charges)}"
        self.charges[charge_id] = request.amount_cents
        self.movements.append(f"charged {request.amount_cents}")
        return payments_pb2.ChargeResponse(charge_id=charge_id)

    async def Refund(
        self, request: payments_pb2.RefundRequest, context: ServicerContext
    ) -> payments_pb2.RefundResponse:
        self.movements.append(f"refunded {self.charges[request.charge_id]}")
        return payments_pb2.RefundResponse()


@pytest.fixture
async def payments() -> AsyncIterator[Payments]:
    payments = Payments()
    server = grpc.aio.server()
    payments_pb2_grpc.add_PaymentServiceServicer_to_server(payments, server)
    port = server.add_insecure_port(f"{HOST}:0")
    payments.address = f"grpc://{HOST}:{port}"

    await server.start()
    yield payments
    await server.stop(0)


@pytest.mark.parametrize(("show", "card_token", "state", "movements"), OUTCOMES)
async def test_a_card_is_charged_only_for_a_ticket(
    make_database: DatabaseFactory,
    payments: Payments,
    show: str,
    card_token: str,
    state: str,
    movements: list[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(tickets, "TIMEOUT_SECONDS", WAIT_TIMEOUT_SECONDS)
    url = await make_database("tickets", seed_sql=["SELECT 1"])
    peers = {"payments": payments.address}
    purchase = tickets.Purchase(show=show, card_token=card_token)

    async with run_service(tickets.service, url, peers=peers, background_tasks=True):
        status = await tickets.sagas.run(
            tickets.buying, purchase, wait_seconds=WAIT_TIMEOUT_SECONDS
        )

    assert (status.state, payments.movements) == (state, movements)


def test_the_command_in_the_guide_generates_the_stubs(tmp_path: Path) -> None:
    stubs = EXAMPLE / "payments/v1"
    copy = tmp_path / stubs.relative_to(ROOT)
    shutil.copytree(stubs, copy, ignore=shutil.ignore_patterns("*_pb2*"))

    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    command = ["bash", "-c", read_block(GUIDE, "sh")]
    subprocess.run(command, cwd=tmp_path, env={**os.environ, "PATH": path}, check=True)

    generated = {file.name: file.read_text() for file in copy.glob("*_pb2*")}
    committed = {file.name: file.read_text() for file in stubs.glob("*_pb2*")}
    assert generated == committed, f"the stubs are out of date: run the command in {GUIDE}"
