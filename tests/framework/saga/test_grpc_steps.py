"""Sagas whose step calls an outside gRPC server: calls that were not sent, refusals, outages and parked calls."""

import socket
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from datetime import timedelta
from functools import partial
from typing import Any

import grpc
import pytest
from aiohttp import web

from dockyard import (
    Action,
    ExternalCall,
    GrpcRefusalError,
    RejectedError,
    RetryPolicy,
    Saga,
    SagaRun,
    Service,
    ServiceContext,
    ServiceSettings,
    Transaction,
)
from dockyard.errors import NotRepeatableError
from dockyard.resilience import GrpcServiceClient
from dockyard_cli.local.ports import free_port
from tests.framework.participant.parked_calls import list_calls, repair
from tests.framework.saga.trips import Script, TripRequest
from tests.support.outside_grpc_server import (
    FAST_RECONNECT,
    Bank,
    fail_like_dockyard,
    fail_with,
    open_breaker,
    send,
    use_new_breaker,
)
from tests.support.running_service import RunningService, run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import PEER_SECRET
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

CHARGE = Action("payments", "charge", request=TripRequest)
UNAVAILABLE = fail_with(grpc.StatusCode.UNAVAILABLE)
# A server without idempotency keys, which the function calls only through the service's clients.
WITHOUT_KEYS: dict[str, Any] = {"key_lifetime": timedelta(0), "service_clients_only": True}

Function = Callable[[GrpcServiceClient], Awaitable[object]]


def _create_bank_client(context: ServiceContext) -> GrpcServiceClient:
    is_outside = context.peer_address("bank").startswith("grpc://")
    return context.grpc_client("bank", options=FAST_RECONNECT if is_outside else ())


class Checkout(Script):
    """A saga that charges at the bank, beside the step `pack`, and then runs the step `review`.

    Each function is a point of the script. A charge that is the pivot has no step beside it.

    Args:
        form: "step" for an external step, or "action" for an external action of another service.
        charge: The body of the function that charges.
        attempts: The limit for the step, and that for its compensation.
        outage_wait_seconds: See `Saga`.
        options: The options of the external step or action.
    """

    def __init__(
        self,
        form: str,
        charge: Function = send,
        *,
        attempts: int = 2,
        outage_wait_seconds: float = 0,
        pivot: bool = False,
        **options: Any,
    ) -> None:
        super().__init__()
        self.trips = Service("trips")
        self.payments = self.trips if form == "step" else Service("payments")
        self.bank_client = self.payments.resource(_create_bank_client)
        self.charge = charge

        retry = RetryPolicy(attempts, 0.01, 0.01)
        self.saga = Saga(
            "checkout",
            input=TripRequest,
            retry=retry,
            completion_retry=retry,
            outage_wait_seconds=outage_wait_seconds,
        )
        self._declare_steps(pivot, {"timeout_seconds": WAIT_TIMEOUT_SECONDS, **options})
        self.sagas = self.trips.coordinator(self.saga)

    def _declare_steps(self, pivot: bool, options: dict[str, Any]) -> None:
        async def pack(call: ExternalCall, run: SagaRun[TripRequest]) -> None:
            await self.reach("pack")

        async def unpack(call: ExternalCall, run: SagaRun[TripRequest], result: None) -> None:
            await self.reach("unpack")

        async def review(tx: Transaction, run: SagaRun[TripRequest]) -> None:
            await self.reach("review")

        if pivot:
            self._declare_charge(pivot, options)
            return

        with self.saga.parallel():
            self._declare_charge(pivot, options)
            self.saga.external(timeout_seconds=WAIT_TIMEOUT_SECONDS)(pack).compensate(unpack)
        self.saga.local(compensate=False)(review)

    def _declare_charge(self, pivot: bool, options: dict[str, Any]) -> None:
        async def charge(call: ExternalCall, _: Any) -> None:
            await self.reach("charge")
            await self.charge(self.bank_client())

        async def refund(call: ExternalCall, *_: Any) -> None:
            await self.reach("refund")
            await send(self.bank_client(), "Refund")

        declared: Any
        if self.payments is self.trips:
            declared = self.saga.external(pivot=pivot, **options)(charge)
        else:
            declared = self.payments.external_action(CHARGE, **options)(charge)
            self.saga.step(CHARGE, lambda run: run.input, pivot=pivot)

        if not pivot:
            declared.compensate(refund)


class RunningCheckout:
    """One running saga. `payments` is the service that calls the bank, which may be `trips` itself."""

    def __init__(self, checkout: Checkout, trips: RunningService, payments: RunningService) -> None:
        self._checkout = checkout
        self._saga_id = trips.context.ids.new("trip")
        self.trips = trips
        self.payments = payments

    async def start(self) -> None:
        async with self.trips.service.transaction() as tx:
            self._checkout.sagas.start(tx, self._checkout.saga, self._saga_id, TripRequest())

    async def abort(self) -> None:
        async with self.trips.service.transaction() as tx:
            assert await self._checkout.sagas.abort(
                tx, self._saga_id, "changed-mind", "no longer wanted"
            )

    async def until_stopped(self) -> str:
        """Wait until the saga has ended or is parked, and return its state."""
        status = await self._checkout.sagas.wait(self._saga_id, WAIT_TIMEOUT_SECONDS)
        return status.state

    async def until_ended(self) -> str:
        """Wait for the saga's end, although it may be parked first, and return its outcome."""
        await until(lambda: self.trips.rows("SELECT FROM dockyard.sagas WHERE status = 'ended'"))
        return await self.until_stopped()

    async def log(self, *types: str) -> list[str]:
        """Return the types of those entries of the saga log that are among `types`, in order."""
        query = "SELECT entry->>'type' FROM dockyard.saga_log ORDER BY seq"
        return [name for (name,) in await self.trips.rows(query) if name in types]


Run = Callable[..., Awaitable[RunningCheckout]]


@pytest.fixture
async def run(
    settings: ServiceSettings, make_database: DatabaseFactory, bank: Bank
) -> AsyncIterator[Run]:
    """Return a function that runs the services of a `Checkout` until the end of the test."""

    async def start(service: Service[Any], url: str, peer: str, **peers: str) -> RunningService:
        running = run_service(
            service,
            url,
            background_tasks=True,
            peers=peers,
            callers=[peer],
            peer_secrets={peer: PEER_SECRET},
            # The recovery job repeats no call unless a test makes it due.
            recovery_min_age_seconds=600,
            recovery_interval_seconds=0.05,
        )
        return await stack.enter_async_context(running)

    async def run_checkout(checkout: Checkout, **addresses: str) -> RunningCheckout:
        peers = {"bank": bank.url, **addresses}
        if checkout.payments is checkout.trips:
            trips = await start(checkout.trips, settings.database_url, "payments", **peers)
            stack.callback(checkout.release_all)
            return RunningCheckout(checkout, trips, trips)

        port = free_port()
        url = await make_database("payments", seed_sql=["SELECT 1"])
        payments = await start(checkout.payments, url, "trips", trips=f"127.0.0.1:{port}", **peers)
        participant = await stack.enter_async_context(payments.serve_grpc("internal"))

        trips = await start(checkout.trips, settings.database_url, "payments", payments=participant)
        await stack.enter_async_context(trips.serve_grpc("internal", port))
        stack.callback(checkout.release_all)
        return RunningCheckout(checkout, trips, payments)

    async with AsyncExitStack() as stack:
        yield run_checkout


@pytest.fixture
def bank() -> Bank:
    """Return a server that is not serving yet."""
    return Bank()


@pytest.fixture
async def serving_bank(bank: Bank) -> AsyncIterator[Bank]:
    async with bank.serving():
        yield bank


@pytest.fixture(params=["step", "action"])
def form(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.mark.parametrize("obstacle", ["refused connection", "open breaker", "hanging connection"])
async def test_a_call_that_was_not_sent_needs_no_idempotency_key(
    run: Run, bank: Bank, form: str, obstacle: str
) -> None:
    checkout = Checkout(form, partial(send, timeout_seconds=0.1), pivot=True, **WITHOUT_KEYS)
    running = await run(checkout)
    use_new_breaker(checkout.bank_client(), failures=1000)

    async with AsyncExitStack() as obstacles:
        if obstacle == "open breaker":
            await obstacles.enter_async_context(bank.serving())
            open_breaker(checkout.bank_client())
        elif obstacle == "hanging connection":
            obstacles.enter_context(socket.create_server(("127.0.0.1", bank.port)))

        await running.start()
        await checkout.until_reached("charge", times=3)

        # Hold the next attempt, so that none with the short timeout reaches the server.
        may_charge = checkout.pause("charge")
        await checkout.until_reached("charge", checkout.reached.count("charge") + 1)
        checkout.charge = send

    async with bank.serving():
        use_new_breaker(checkout.bank_client(), failures=1000)
        may_charge.set()

        assert (await running.until_stopped(), bank.methods) == ("completed", ["Charge"])
    assert await list_calls(running.payments, "") == []


@pytest.mark.parametrize("is_declared", [True, False], ids=["clients only", "not declared"])
async def test_an_abort_drops_a_call_that_was_not_sent(
    run: Run, bank: Bank, form: str, is_declared: bool
) -> None:
    checkout = Checkout(form, outage_wait_seconds=600, service_clients_only=is_declared)
    running = await run(checkout)
    await running.start()
    await checkout.until_reached("charge", times=3)

    await running.abort()
    await until(lambda: running.log("UndoDecided"))

    async with bank.serving():
        assert await running.until_stopped() == "compensated"
    assert bank.methods == ([] if is_declared else ["Charge", "Refund"])
    assert await running.payments.rows("SELECT FROM dockyard.external_calls") == []


@pytest.mark.parametrize("scheme", ["grpc://", ""], ids=["outside server", "Dockyard service"])
async def test_a_refusal_after_a_charge_does_not_reject_the_step(
    serving_bank: Bank, run: Run, form: str, scheme: str, caplog: pytest.LogCaptureFixture
) -> None:
    async def charge_and_capture(client: GrpcServiceClient) -> None:
        await send(client, "Charge")
        await send(client, "Capture")

    serving_bank.always["Capture"] = fail_like_dockyard(RejectedError("frozen", code="frozen"))
    checkout = Checkout(form, charge_and_capture, service_clients_only=True)
    running = await run(checkout, bank=scheme + serving_bank.address)
    await running.start()

    # As after an HTTP 4xx, the compensation needs the step's result, and runs out of attempts.
    assert await running.until_stopped() == "parked"
    assert await running.log("StepRejected") == []
    if scheme:
        assert 'details = "frozen"' in caplog.text, "the log has the server's text"

    del serving_bank.always["Capture"]
    await running.payments.rows("UPDATE dockyard.jobs SET due_at = now()")

    assert await running.until_ended() == "compensated"
    assert serving_bank.methods.count("Refund") == 1


async def test_only_the_function_turns_a_refusal_into_a_rejection(
    serving_bank: Bank, run: Run, form: str
) -> None:
    async def charge_or_reject(client: GrpcServiceClient) -> None:
        try:
            await send(client)
        except GrpcRefusalError as error:
            raise RejectedError("the card was declined", code="declined") from error

    serving_bank.always["Charge"] = fail_with(grpc.StatusCode.FAILED_PRECONDITION)
    running = await run(Checkout(form, charge_or_reject))
    await running.start()

    assert (await running.until_stopped(), serving_bank.methods) == ("compensated", ["Charge"])


@pytest.mark.parametrize(("is_caught", "state"), [(True, "completed"), (False, "parked")])
async def test_already_exists_after_a_lost_response_does_not_reject_the_step(
    serving_bank: Bank, run: Run, form: str, is_caught: bool, state: str
) -> None:
    async def charge_once(client: GrpcServiceClient) -> None:
        try:
            await send(client)
        except GrpcRefusalError as error:
            if error.code != "grpc-already-exists":
                raise

    serving_bank.next_calls["Charge"] = [UNAVAILABLE]
    serving_bank.always["Charge"] = fail_with(grpc.StatusCode.ALREADY_EXISTS)
    checkout = Checkout(
        form, charge_once if is_caught else send, pivot=True, service_clients_only=True
    )
    running = await run(checkout)
    await running.start()

    assert await running.until_stopped() == state


@pytest.mark.parametrize("status", ["UNAVAILABLE", "RESOURCE_EXHAUSTED"])
async def test_an_outage_is_waited_out_without_using_up_attempts(
    serving_bank: Bank, run: Run, form: str, status: str
) -> None:
    checkout = Checkout(form, attempts=2, outage_wait_seconds=600)
    running = await run(checkout)
    # A success just before makes any other failure look like the saga's own.
    await checkout.sagas.run(
        checkout.saga, TripRequest(), wait_seconds=WAIT_TIMEOUT_SECONDS, key=None
    )

    serving_bank.next_calls["Charge"] = [fail_with(grpc.StatusCode[status])] * 3
    await running.start()

    assert (await running.until_stopped(), serving_bank.methods) == ("completed", ["Charge"] * 5)


@asynccontextmanager
async def failing_http_api() -> AsyncIterator[str]:
    """Run an HTTP server that responds with 503, and yield its URL."""

    async def respond(request: web.BaseRequest) -> web.Response:
        return web.Response(status=503)

    runner = web.ServerRunner(web.Server(respond))
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        yield f"http://127.0.0.1:{runner.addresses[0][1]}"
    finally:
        await runner.cleanup()


@pytest.mark.parametrize("protocol", ["gRPC", "HTTP"])
async def test_a_parked_pivot_parks_its_saga_at_once_until_the_call_is_resolved(
    serving_bank: Bank, run: Run, form: str, protocol: str
) -> None:
    async def post(_: GrpcServiceClient) -> None:
        response = await http_client().post("/charges")
        response.raise_for_status()

    serving_bank.always["Charge"] = UNAVAILABLE
    checkout = Checkout(form, attempts=20, pivot=True, **WITHOUT_KEYS)
    http_client = checkout.payments.http_client("web", max_attempts=1)

    async with failing_http_api() as url:
        running = await run(checkout, web=url)
        checkout.charge = post if protocol == "HTTP" else send
        await running.start()

        assert await running.until_stopped() == "parked"

    # The first attempt is in doubt, and the second finds that it must not repeat the call.
    assert await running.log("StepFailed") == ["StepFailed"] * 2

    (await repair(running.payments, "took-effect")).raise_for_status()
    assert (await running.until_ended(), checkout.reached) == ("completed", ["charge"])


@pytest.mark.parametrize(("resolution", "refunds"), [("took-effect", 1), ("no-effect", 0)])
async def test_a_parked_step_is_compensated_once_the_call_is_resolved(
    serving_bank: Bank, run: Run, form: str, resolution: str, refunds: int
) -> None:
    serving_bank.always["Charge"] = UNAVAILABLE
    running = await run(Checkout(form, attempts=20, outage_wait_seconds=600, **WITHOUT_KEYS))
    await running.start()

    assert await running.until_stopped() == "parked"
    assert await running.log("StepFailed", "UndoDecided", "UndoFailed") == [
        "StepFailed",
        "StepFailed",
        "UndoDecided",
        "UndoFailed",
    ]

    (await repair(running.payments, resolution)).raise_for_status()
    assert await running.until_ended() == "compensated"
    assert serving_bank.methods == ["Charge"] + ["Refund"] * refunds


@pytest.mark.parametrize("is_resolved_early", [False, True], ids=["after parking", "before"])
async def test_a_parked_compensation_waits_for_its_parallel_step_and_for_the_operator(
    serving_bank: Bank, run: Run, form: str, is_resolved_early: bool
) -> None:
    checkout = Checkout(form, attempts=20)
    checkout.errors["review"] = RejectedError("the trip is too long", code="too-long")
    checkout.errors["refund"] = NotRepeatableError("the bank wants a phone call")
    may_unpack = checkout.pause("unpack")
    running = await run(checkout)

    await running.start()
    await until(lambda: running.log("UndoFailed"))
    assert await running.log("Parked") == []

    if is_resolved_early:
        (await repair(running.payments, "took-effect")).raise_for_status()
        await until(lambda: running.trips.rows("SELECT FROM dockyard.sagas WHERE should_resume"))
        may_unpack.set()
    else:
        may_unpack.set()
        assert await running.until_stopped() == "parked"
        (await repair(running.payments, "took-effect")).raise_for_status()

    assert await running.until_ended() == "compensated"
    assert await running.log("UndoFailed", "Parked", "Resumed") == [
        "UndoFailed",
        "Parked",
        "Resumed",
    ]
    assert (checkout.reached.count("refund"), checkout.reached.count("unpack")) == (1, 1)


async def test_a_parked_step_waits_for_its_parallel_step_before_the_saga_compensates(
    serving_bank: Bank, run: Run, form: str
) -> None:
    checkout = Checkout(form, attempts=20)
    checkout.errors["charge"] = NotRepeatableError("the bank wants a phone call")
    may_pack = checkout.pause("pack")
    running = await run(checkout)

    await running.start()
    await until(lambda: running.log("StepFailed"))
    (await repair(running.payments, "took-effect")).raise_for_status()
    assert await running.log("UndoDecided") == []

    may_pack.set()

    assert await running.until_ended() == "compensated"
    assert sorted(checkout.reached) == ["charge", "pack", "refund", "unpack"]
