"""Where operators work: a real database, the coordinator, peers that can be told to fail, and both entrances."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any

import grpc
import httpx

from dockyard_contracts.order.v1 import admin_pb2, admin_pb2_grpc
from libs.edge.http import create_app
from libs.kernel.errors import DockyardError
from libs.runtime.clock import SystemClock
from libs.saga.calls import CommandContext, Participant
from libs.saga.definition import Command
from libs.saga.entries import AnyEntry, Parked, PivotDecided, Started, StepDone, UndoDecided, UndoDone
from libs.saga.executor import Executor
from libs.saga.log import LogLine, Tail
from libs.saga.postgres_log import PostgresSagaLog
from services.order.adapters.interventions import PostgresInterventions
from services.order.adapters.operations import OperationsReader
from services.order.assembly import Runners
from services.order.coordination.closing import OrderCloser
from services.order.coordination.naive import NaiveRunner
from services.order.coordination.own_steps import OrderParticipant
from services.order.domain import ORCHESTRATED, TCC
from services.order.entrypoints import http_operations
from services.order.entrypoints.grpc_operations import TransactionServicer
from services.order.operations import PARTICIPANTS, Action, ActionType, Intervened, Intervention, Record, Transaction
from services.order.saga import INPUTS, SAGAS
from tests.integration.edge.serving import serve_grpc, serve_http
from tests.integration.order.running_orders import NOON, RunningOrders, open_orders
from tests.waiting import until

WHY = "the bank was down"
SERVICE = admin_pb2.DESCRIPTOR.services_by_name["TransactionService"].full_name

Log = tuple[AnyEntry, ...]
# What was logged of transactions that are parked.
DONE: Log = (StepDone("place-order"), StepDone("deduct-stock"), StepDone("charge"))
AT_THE_REFUND: Log = (
    *DONE,
    UndoDecided("book-shipment", "no-capacity", "full"),
    Parked("undo of charge failed 60 times"),
)
AT_THE_PIVOT: Log = (
    *DONE,
    StepDone("book-shipment"),
    PivotDecided("confirm-order"),
    Parked("confirm-order failed 60 times"),
)
AT_THE_ORDER: Log = (
    StepDone("place-order"),
    StepDone("deduct-stock"),
    UndoDecided("charge", "card-declined", "no money"),
    UndoDone("deduct-stock"),
    Parked("undo of place-order failed 60 times"),
)
AT_A_CONFIRM: Log = (
    StepDone("place-order"),
    *(StepDone(f"hold-{what}") for what in ("stock", "payment", "shipment")),
    PivotDecided("decide-confirm"),
    StepDone("decide-confirm"),
    StepDone("confirm-stock"),
    StepDone("confirm-shipment"),
    Parked("confirm-payment failed 60 times"),
)


class Peer:
    """A participant that remembers what it was asked, and keeps whom it should waiting."""

    def __init__(self) -> None:
        self.asked: list[str] = []
        self._more = asyncio.Condition()
        self.may_answer = asyncio.Event()
        self.may_answer.set()

    async def execute(self, command: Command, context: CommandContext) -> Any:
        await self.may_answer.wait()
        async with self._more:
            self.asked.append(f"{command} {command.transaction_id}")
            self._more.notify_all()
        return {}

    def of(self, order_id: str) -> list[str]:
        """What it was asked about one order."""
        return [one.split()[0] for one in self.asked if one.endswith(f" {order_id}")]

    async def until_asked(self, order_id: str, times: int) -> None:
        async with self._more:
            await self._more.wait_for(lambda: len(self.of(order_id)) >= times)


class Clerk:
    """Whose records say what they are told to: at first, that nothing stands anywhere."""

    def __init__(self) -> None:
        self.records = {name: Record(name) for name in sorted(PARTICIPANTS)}

    def note(self, service: str, *standing: str, final: bool = True, unknown: str = "") -> None:
        self.records[service] = Record(service, standing, final and bool(standing), unknown)

    def has_everything(self) -> None:
        for service, what in {
            "inventory": "stock deducted",
            "payment": "card charged",
            "shipping": "shipment booked",
        }.items():
            self.note(service, what)

    async def of(self, order_id: str) -> Sequence[Record]:
        assert order_id, "an order has a name"
        return list(self.records.values())


class OperatedOrders:
    def __init__(self, orders: RunningOrders) -> None:
        self.orders = orders
        self.peer = Peer()
        self.clerk = Clerk()
        clock = SystemClock()
        self.log = PostgresSagaLog(orders.database, INPUTS)
        self.membership = orders.membership
        own = OrderParticipant(orders.changing, clock)
        everybody: dict[str, Participant] = {
            "order": own,
            **dict.fromkeys(("inventory", "payment", "shipping"), self.peer),
        }
        closer = OrderCloser(orders.units, own)
        self.executor = Executor(SAGAS, everybody, self.log, self.membership, clock, closer=closer)
        naive = NaiveRunner(everybody, orders.changing, clock, 10)
        self.runners = Runners([], self.executor, naive)
        self.reader = OperationsReader(orders.database, SAGAS, self.log, orders.queries, clock)
        self.interventions = PostgresInterventions(
            orders.database, self.reader, orders.units, self.executor, self.clerk, clock
        )

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """The coordinator runs meanwhile, and hears of what is committed."""
        self.orders.units.on_commit = self.runners.committed
        async with asyncio.TaskGroup() as group:
            loop = group.create_task(self.executor.run())
            await until(self._is_member)
            yield
            loop.cancel()
        await self.executor.drain()

    async def _is_member(self) -> int:
        return self.membership.token

    async def park(self, order_id: str, *lines: AnyEntry, coordination: str = ORCHESTRATED) -> None:
        """An order whose checkout has come to rest with these lines."""
        await self.orders.place(order_id, coordination)
        await self.log_lines(order_id, Started(), *lines)
        if coordination == TCC:
            assert await self.orders.confirm(order_id) == "confirmed"

    async def log_lines(self, saga_id: str, *entries: AnyEntry) -> None:
        lines = [LogLine(seq, NOON, entry) for seq, entry in enumerate(entries, 1)]
        assert not await self.log.write([Tail(saga_id, lines)])

    # What operators do.

    async def intervene(
        self,
        action_type: ActionType,
        transaction_id: str,
        key: str = "",
        step: str = "",
        evidence: str = "",
        **more: Any,
    ) -> Intervened:
        """`more`: why, and force."""
        wanted = Intervention(
            key or f"{action_type}-{transaction_id}",
            action_type,
            transaction_id,
            "olga",
            more.pop("justification", WHY),
            step,
            evidence,
            **more,
        )
        return await self.interventions.intervene(wanted)

    async def told(
        self,
        action_type: ActionType,
        transaction_id: str,
        key: str = "",
        step: str = "",
        evidence: str = "",
        **more: Any,
    ) -> str:
        """The outcome, or the code of the refusal."""
        try:
            return (await self.intervene(action_type, transaction_id, key, step, evidence, **more)).action.outcome
        except DockyardError as error:
            return error.code

    # What is left.

    async def seen(self, transaction_id: str) -> Transaction:
        return await self.reader.get(transaction_id)

    async def words(self, transaction_id: str) -> list[str]:
        """The names of the lines of its log."""
        found = await self.log.load([transaction_id])
        return [type(line.entry).__name__ for line in found[transaction_id].lines]

    async def actions(self, transaction_id: str = "") -> list[Action]:
        return list((await self.reader.actions(transaction_id, 100, "")).actions)

    async def outcomes(self, transaction_id: str = "") -> list[str]:
        """What was done or refused, newest first."""
        return [f"{one.action_type} {one.outcome}" for one in await self.actions(transaction_id)]

    async def until_ended(self, *transaction_ids: str) -> None:
        async def ended() -> bool:
            found = [await self.seen(transaction_id) for transaction_id in transaction_ids]
            return all(one.status == "ended" for one in found)

        await until(ended)


@asynccontextmanager
async def open_operated(url: str) -> AsyncIterator[OperatedOrders]:
    async with open_orders(url) as orders:
        yield OperatedOrders(orders)


@asynccontextmanager
async def serving_rest(operated: OperatedOrders) -> AsyncIterator[httpx.AsyncClient]:
    app = create_app("order", "For operators.", http_operations.router(operated.reader, operated.interventions))
    async with serve_http(app) as client:
        yield client


@asynccontextmanager
async def serving_grpc(operated: OperatedOrders) -> AsyncIterator["admin_pb2_grpc.TransactionServiceAsyncStub"]:
    def add(server: grpc.aio.Server) -> None:
        servicer = TransactionServicer(operated.reader, operated.interventions)
        admin_pb2_grpc.add_TransactionServiceServicer_to_server(servicer, server)

    async with serve_grpc(SERVICE, add) as (_, peer):
        yield admin_pb2_grpc.TransactionServiceStub(peer)
