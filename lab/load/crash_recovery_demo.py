"""The crash recovery demo: it places orders over REST and gRPC, kills two services, and audits the result."""

import asyncio
import signal
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

import msgspec

from dockyard.errors import DockyardError
from dockyard.grpc import create_channel
from dockyard.runtime import Clock, IdGenerator
from dockyard_cli import LocalPlatform, PlatformEndpoints, http_addresses, load_client_certificates, open_client
from lab.load.closed_loop import LoadResults, check_coordination_allowed, place_over_http
from lab.load.grpc_client import place_over_grpc
from lab.load.http_client import ACCESS_ERRORS, HttpConnection, encode_get
from lab.load.order_generator import GeneratedOrder, OrderFailureScenario, OrderGenerator, OrderSize
from lab.load.seed import seed_platform, send_with_retries
from lab.load.tokens import sign_tokens
from shop.audit.rules import GuaranteeViolation
from shop.audit.runner import AuditReport, audit_databases
from shop.cli.order_dispatch import ship_order
from shop.order.v1 import order_pb2_grpc

CONCURRENCY = 24
# Each service is killed once this share of the orders has finished: first payment, then the saga coordinator.
KILL_SCHEDULE = ((0.3, "payment"), (0.6, "order"))
INITIAL_STOCK = 100_000
PARCELS_PER_DAY = 10_000
SETTLE_TIMEOUT_SECONDS = 90.0
SHIPPED_ORDERS_MAX = 20

# The share of orders in each failure scenario. The 1% of unknown items comes from TPC-C.
SCENARIO_SHARES: Mapping[OrderFailureScenario, float] = {
    OrderFailureScenario.UNKNOWN_ITEM: 0.01,
    OrderFailureScenario.SOLD_OUT: 0.03,
    OrderFailureScenario.DECLINED_CARD: 0.05,
    OrderFailureScenario.UNSERVED_ZONE: 0.05,
    OrderFailureScenario.LOST_RESPONSE: 0.03,
    OrderFailureScenario.FLAKY_PROVIDER: 0.03,
}

# The expected status and allowed reasons for each scenario. The audit then checks the orders' side effects.
EXPECTED_OUTCOMES: Mapping[OrderFailureScenario, tuple[str, frozenset[str]]] = {
    OrderFailureScenario.NONE: ("confirmed", frozenset({""})),
    OrderFailureScenario.LOST_RESPONSE: ("confirmed", frozenset({""})),
    OrderFailureScenario.FLAKY_PROVIDER: ("confirmed", frozenset({""})),
    OrderFailureScenario.UNKNOWN_ITEM: ("rejected", frozenset({"unknown-product"})),
    OrderFailureScenario.SOLD_OUT: ("rejected", frozenset({"out-of-stock"})),
    OrderFailureScenario.DECLINED_CARD: ("rejected", frozenset({"card-declined"})),
    OrderFailureScenario.UNSERVED_ZONE: ("rejected", frozenset({"zone-not-served"})),
}

# Used for a deployment whose target file lists no databases.
EMPTY_AUDIT_REPORT = AuditReport(settled=False, counts={}, violations=())


class TimelineEntry(msgspec.Struct):
    at: str
    service: str
    description: str
    detail: str


class OrderTimelineResponse(msgspec.Struct):
    order_id: str
    state: str
    entries: list[TimelineEntry]


@dataclass(frozen=True, slots=True)
class DemoResult:
    """The result of a demo run: order outcomes, killed processes, an example timeline and the audit report."""

    coordination: str
    results: LoadResults
    kills: tuple[tuple[str, int], ...]
    shipped: int
    timeline: OrderTimelineResponse | None
    report: AuditReport
    seconds: float

    @property
    def unexpected_outcomes(self) -> tuple[str, ...]:
        """Descriptions of the demo's orders whose final status or reason is not what their simulated failure implies.

        An order with a declined card, for example, must be rejected as "card-declined".
        """
        return tuple(
            f"{result.order_id} ({result.order.scenario}): {result.status} {result.reason}"
            for result in self.results.finished
            if result.status != EXPECTED_OUTCOMES[result.order.scenario][0]
            or result.reason not in EXPECTED_OUTCOMES[result.order.scenario][1]
        )

    @property
    def violations(self) -> tuple[GuaranteeViolation, ...]:
        return self.report.violations


ProgressCallback = Callable[[int, int, str], None]
"""A callback that receives the number of finished orders, the total, and a status message (or "")."""


class DemoRunner:
    """A runner for the crash recovery demo, which places orders while it kills services, and audits the result.

    It kills processes only on a local instance.
    """

    def __init__(
        self,
        platform: PlatformEndpoints,
        order_count: int,
        coordination: str,
        clock: Clock,
        on_progress: ProgressCallback,
    ) -> None:
        self._platform = platform
        self._order_count = order_count
        self._clock = clock
        self._on_progress = on_progress
        run_id = IdGenerator(clock).new("demo")
        self._run_id = run_id
        self._coordination = coordination
        tokens = sign_tokens(platform)
        self._staff_token = tokens.staff
        generator = OrderGenerator(
            clock.unix_ms(), SCENARIO_SHARES, OrderSize.TPCC, run_id, coordination, tokens=tokens.customers
        )
        self._remaining: Iterator[GeneratedOrder] = iter([generator.next() for _ in range(order_count)])
        self._results = LoadResults()
        self._killed: list[tuple[str, int]] = []

    async def run(self) -> DemoResult:
        """Run the crash recovery demo: create products, place orders while killing services, ship some, and audit.

        Raises:
            InvalidRequestError: If the platform does not accept orders in the demo's coordination mode.
        """
        started_at = self._clock.monotonic()
        addresses = http_addresses(self._platform)
        await check_coordination_allowed(*addresses["order"], self._coordination, self._staff_token, self._clock)
        self._on_progress(0, self._order_count, "loading a catalogue of 1,000 products")
        await seed_platform(
            addresses,
            self._clock,
            token=self._staff_token,
            run_id=self._run_id,
            stock=INITIAL_STOCK,
            parcels_per_day=PARCELS_PER_DAY,
        )
        self._on_progress(
            0, self._order_count, f"placing {self._order_count} {self._coordination} orders over REST and gRPC"
        )
        await self._place_orders()
        seconds = self._clock.monotonic() - started_at
        shipped = await self._ship_orders()
        self._on_progress(self._order_count, self._order_count, "auditing the databases")
        urls = self._platform.database_urls
        report = (
            await audit_databases(urls, self._clock, SETTLE_TIMEOUT_SECONDS, self._report_progress)
            if urls
            else EMPTY_AUDIT_REPORT
        )
        timeline = await self._fetch_timeline(addresses["order"])
        return DemoResult(self._coordination, self._results, tuple(self._killed), shipped, timeline, report, seconds)

    async def _place_orders(self) -> None:
        address = self._platform.addresses["order"]
        async with create_channel(f"{address.host}:{address.grpc_port}", load_client_certificates()) as grpc_channel:
            stub = order_pb2_grpc.OrderServiceStub(grpc_channel)
            async with asyncio.TaskGroup() as group:
                for number in range(CONCURRENCY):
                    if number % 2:
                        group.create_task(self._run_grpc_client(stub))
                    else:
                        group.create_task(self._run_http_client(address.host, address.http_port))
                if isinstance(self._platform, LocalPlatform):
                    group.create_task(self._kill_services(self._platform))

    async def _ship_orders(self) -> int:
        """Ship the demo's first 20 confirmed orders, and return how many reached the status "shipped"."""
        order_ids = [result.order_id for result in self._results.finished if result.status == "confirmed"][
            :SHIPPED_ORDERS_MAX
        ]
        self._report_progress(f"shipping {len(order_ids)} confirmed orders")
        headers = {"authorization": f"Bearer {self._staff_token}"}
        async with (
            open_client(self._platform.urls, self._clock, SETTLE_TIMEOUT_SECONDS, headers=headers) as services,
            asyncio.TaskGroup() as group,
        ):
            tasks = [group.create_task(ship_order(services, order_id)) for order_id in order_ids]
        return sum(task.result()["status"] == "shipped" for task in tasks)

    async def _run_http_client(self, host: str, port: int) -> None:
        connection = HttpConnection(host, port)
        for order in self._remaining:
            try:
                self._results.finished.append(await place_over_http(connection, host, order, self._clock, traced=True))
            except ACCESS_ERRORS:
                raise
            except DockyardError as error:
                self._results.failed.append((order, error.message))
            self._report_progress("")
        connection.close()

    async def _run_grpc_client(self, stub: "order_pb2_grpc.OrderServiceAsyncStub") -> None:
        for order in self._remaining:
            try:
                self._results.finished.append(await place_over_grpc(stub, order, self._clock))
            except ACCESS_ERRORS:
                raise
            except DockyardError as error:
                self._results.failed.append((order, error.message))
            self._report_progress("")

    async def _kill_services(self, platform: LocalPlatform) -> None:
        for share, service in KILL_SCHEDULE:
            while self._completed_count < share * self._order_count:
                await self._clock.sleep(0.02)
            pid = platform.kill(service, signal.SIGKILL)
            self._killed.append((service, pid))
            self._report_progress(f"killed the {service} service with SIGKILL (pid {pid})")

    @property
    def _completed_count(self) -> int:
        return len(self._results.finished) + len(self._results.failed)

    def _report_progress(self, message: str) -> None:
        self._on_progress(self._completed_count, self._order_count, message)

    async def _fetch_timeline(self, address: tuple[str, int]) -> OrderTimelineResponse | None:
        """Fetch the timeline of one example order, preferring an order that was compensated."""
        compensated = [
            result for result in self._results.finished if result.order.scenario is OrderFailureScenario.UNSERVED_ZONE
        ]
        chosen = next(iter(compensated or self._results.finished), None)
        if chosen is None:
            return None
        connection = HttpConnection(*address)
        request = encode_get(address[0], f"/v1/orders/{chosen.order_id}/timeline", token=chosen.order.token)
        response = await send_with_retries(connection, request, self._clock)
        connection.close()
        return msgspec.json.decode(response.body, type=OrderTimelineResponse)
