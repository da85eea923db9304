"""Test harness for operator actions on stuck checkouts: a real database and saga executor, fake participants."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any

import grpc
import httpx

from dockyard.errors import DockyardError
from dockyard.http.app import create_app
from dockyard.runtime.clock import SystemClock
from dockyard.saga.definition import SagaCommand
from dockyard.saga.executor import SagaExecutor
from dockyard.saga.log import LogAppendRequest, LogRecord
from dockyard.saga.log_entries import AnyLogEntry, Parked, PivotDecided, Started, StepDone, UndoDecided, UndoDone
from dockyard.saga.postgres_log import PostgresSagaLog
from dockyard.saga.step_invoker import CommandContext, SagaParticipant
from order.adapters.admin_action_service import PostgresAdminActionService
from order.adapters.admin_queries import PostgresAdminQueries
from order.admin_ports import (
    REMOTE_PARTICIPANTS,
    AdminActionRecord,
    AdminActionRequest,
    AdminActionResult,
    AdminActionType,
    ParticipantEffectsReport,
    TransactionSummary,
)
from order.coordination.local_commit import SagaFinalStepCommitter
from order.coordination.local_participant import LocalOrderParticipant
from order.coordination.naive_checkout import NaiveCheckoutRunner
from order.domain import ORCHESTRATED, TCC
from order.entrypoints import http_admin
from order.entrypoints.grpc_admin import TransactionAdminServicer
from order.saga import INPUT_TYPES, SAGAS
from order.wiring import CheckoutCoordinators
from shop.order.v1 import admin_pb2, admin_pb2_grpc
from tests.integration.edge.servers import serve_grpc, serve_http
from tests.integration.order.harness import NOON, OrderHarness, open_orders
from tests.waiting import until

REASON = "the bank was down"
SERVICE = admin_pb2.DESCRIPTOR.services_by_name["TransactionService"].full_name

SagaEntries = tuple[AnyLogEntry, ...]
# Saga logs of transactions that are parked at different steps.
COMPLETED_STEPS: SagaEntries = (StepDone("place-order"), StepDone("deduct-stock"), StepDone("charge"))
PARKED_AT_REFUND: SagaEntries = (
    *COMPLETED_STEPS,
    UndoDecided("book-shipment", "no-capacity", "full"),
    Parked("compensation of charge failed 60 times"),
)
PARKED_AT_PIVOT: SagaEntries = (
    *COMPLETED_STEPS,
    StepDone("book-shipment"),
    PivotDecided("confirm-order"),
    Parked("confirm-order failed 60 times"),
)
PARKED_AT_LOCAL_STEP: SagaEntries = (
    StepDone("place-order"),
    StepDone("deduct-stock"),
    UndoDecided("charge", "card-declined", "insufficient funds"),
    UndoDone("deduct-stock"),
    Parked("compensation of place-order failed 60 times"),
)
PARKED_AT_CONFIRM: SagaEntries = (
    StepDone("place-order"),
    *(StepDone(f"hold-{resource}") for resource in ("stock", "payment", "shipment")),
    PivotDecided("decide-confirm"),
    StepDone("decide-confirm"),
    StepDone("confirm-stock"),
    StepDone("confirm-shipment"),
    Parked("confirm-payment failed 60 times"),
)


class RecordingParticipant:
    """Fake saga participant that records each command it receives. Commands block while `gate` is cleared."""

    def __init__(self) -> None:
        self.calls: list[str] = []
        self._call_recorded = asyncio.Condition()
        self.gate = asyncio.Event()
        self.gate.set()

    async def execute(self, command: SagaCommand, context: CommandContext) -> Any:
        await self.gate.wait()
        async with self._call_recorded:
            self.calls.append(f"{command} {command.transaction_id}")
            self._call_recorded.notify_all()
        return {}

    def operations_for(self, order_id: str) -> list[str]:
        """Return the saga operations (do, confirm or undo) that the fake participant received for one order."""
        return [item.split()[0] for item in self.calls if item.endswith(f" {order_id}")]

    async def wait_for_calls(self, order_id: str, times: int) -> None:
        async with self._call_recorded:
            await self._call_recorded.wait_for(lambda: len(self.operations_for(order_id)) >= times)


class FakeParticipantStateReader:
    """Fake reader of what inventory, payment and shipping still have for an order, such as a charge or a booking.

    Every service reports nothing until a test sets its state.
    """

    def __init__(self) -> None:
        self.states = {name: ParticipantEffectsReport(name) for name in sorted(REMOTE_PARTICIPANTS)}

    def set_state(
        self, service: str, *active_effects: str, is_final: bool = True, unavailable_reason: str = ""
    ) -> None:
        self.states[service] = ParticipantEffectsReport(
            service, active_effects, is_final and bool(active_effects), unavailable_reason
        )

    def set_all_applied(self) -> None:
        for service, effect in {
            "inventory": "stock deducted",
            "payment": "card charged",
            "shipping": "shipment booked",
        }.items():
            self.set_state(service, effect)

    async def fetch(self, order_id: str) -> Sequence[ParticipantEffectsReport]:
        assert order_id, "the order id must not be empty"
        return list(self.states.values())


class AdminActionHarness:
    """Test harness that runs operator actions (retry, skip, compensate, close) on sagas with fake participants."""

    def __init__(self, orders: OrderHarness) -> None:
        self.orders = orders
        self.participant = RecordingParticipant()
        self.state_reader = FakeParticipantStateReader()
        clock = SystemClock()
        self.log = PostgresSagaLog(orders.database, INPUT_TYPES)
        self.membership = orders.membership
        local_participant = LocalOrderParticipant(orders.command_batcher, clock)
        participants: dict[str, SagaParticipant] = {
            "order": local_participant,
            **dict.fromkeys(("inventory", "payment", "shipping"), self.participant),
        }
        committer = SagaFinalStepCommitter(orders.uow_factory, local_participant)
        self.executor = SagaExecutor(SAGAS, participants, self.log, self.membership, clock, committer=committer)
        naive = NaiveCheckoutRunner(participants, orders.command_batcher, clock, 10)
        self.coordinators = CheckoutCoordinators([], self.executor, naive)
        self.queries = PostgresAdminQueries(orders.database, SAGAS, self.log, orders.queries, clock)
        self.action_service = PostgresAdminActionService(
            orders.database, self.queries, orders.uow_factory, self.executor, self.state_reader, clock
        )

    @asynccontextmanager
    async def run_executor(self) -> AsyncIterator[None]:
        """Run the saga executor for the duration of the block, and notify it of each committed order change."""
        self.orders.uow_factory.on_commit = self.coordinators.on_commit
        async with asyncio.TaskGroup() as group:
            task = group.create_task(self.executor.run())
            await until(self._is_member)
            yield
            task.cancel()
        await self.executor.drain()

    async def _is_member(self) -> int:
        return self.membership.token

    async def park(self, order_id: str, *entries: AnyLogEntry, coordination: str = ORCHESTRATED) -> None:
        """Place a test order and write `entries` to its saga log, usually to leave it parked for an operator.

        A TCC order is also confirmed.
        """
        await self.orders.place(order_id, coordination)
        await self.append_log(order_id, Started(), *entries)
        if coordination == TCC:
            assert await self.orders.confirm(order_id) == "confirmed"

    async def append_log(self, saga_id: str, *entries: AnyLogEntry) -> None:
        records = [LogRecord(seq, NOON, entry) for seq, entry in enumerate(entries, 1)]
        assert not await self.log.write([LogAppendRequest(saga_id, records)])

    # Admin actions.

    async def execute(
        self,
        action_type: AdminActionType,
        transaction_id: str,
        key: str = "",
        step: str = "",
        evidence: str = "",
        **overrides: Any,
    ) -> AdminActionResult:
        """Execute an operator action, such as retry or skip, on a checkout or cancellation, and return the result.

        `overrides` may set `justification` and `force`.
        """
        request = AdminActionRequest(
            key or f"{action_type}-{transaction_id}",
            action_type,
            transaction_id,
            "olga",
            overrides.pop("justification", REASON),
            step,
            evidence,
            **overrides,
        )
        return await self.action_service.execute(request)

    async def try_execute(
        self,
        action_type: AdminActionType,
        transaction_id: str,
        key: str = "",
        step: str = "",
        evidence: str = "",
        **overrides: Any,
    ) -> str:
        """Execute an operator action, such as retry or skip, and return its outcome, or the error code if rejected."""
        try:
            return (await self.execute(action_type, transaction_id, key, step, evidence, **overrides)).action.outcome
        except DockyardError as error:
            return error.code

    # Stored state.

    async def get_transaction(self, transaction_id: str) -> TransactionSummary:
        return await self.queries.get(transaction_id)

    async def log_entry_types(self, transaction_id: str) -> list[str]:
        """Return the type names of the entries in a checkout's or cancellation's saga log, such as "StepDone"."""
        sagas = await self.log.load([transaction_id])
        return [type(record.entry).__name__ for record in sagas[transaction_id].records]

    async def actions(self, transaction_id: str = "") -> list[AdminActionRecord]:
        return list((await self.queries.list_actions(transaction_id, 100, "")).actions)

    async def outcomes(self, transaction_id: str = "") -> list[str]:
        """Return the type and outcome of each recorded operator action, such as "retry resumed", newest first."""
        return [f"{item.action_type} {item.outcome}" for item in await self.actions(transaction_id)]

    async def wait_until_finished(self, *transaction_ids: str) -> None:
        async def all_finished() -> bool:
            transactions = [await self.get_transaction(transaction_id) for transaction_id in transaction_ids]
            return all(item.status == "ended" for item in transactions)

        await until(all_finished)


@asynccontextmanager
async def open_admin_harness(url: str) -> AsyncIterator[AdminActionHarness]:
    async with open_orders(url) as orders:
        yield AdminActionHarness(orders)


@asynccontextmanager
async def serve_admin_rest(admin: AdminActionHarness) -> AsyncIterator[httpx.AsyncClient]:
    app = create_app("order", "Admin API.", http_admin.create_router(admin.queries, admin.action_service))
    async with serve_http(app) as client:
        yield client


@asynccontextmanager
async def serve_admin_grpc(admin: AdminActionHarness) -> AsyncIterator["admin_pb2_grpc.TransactionServiceAsyncStub"]:
    def add_servicers(server: grpc.aio.Server) -> None:
        servicer = TransactionAdminServicer(admin.queries, admin.action_service)
        admin_pb2_grpc.add_TransactionServiceServicer_to_server(servicer, server)

    async with serve_grpc(SERVICE, add_servicers) as (_, channel):
        yield admin_pb2_grpc.TransactionServiceStub(channel)
