"""Crash tests that kill the payment process around every commit and provider call.

After a retry or recovery, the final state must be the same as without the crash.
"""

import asyncio
import json
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx
import pytest
import pytest_asyncio

from dockyard.context.framework_context import commit_failpoints
from dockyard.erasure.eraser import erasure_failpoints
from dockyard.errors import DockyardError
from dockyard.grpc.client import create_channel
from dockyard.participant.external.calls import call_failpoints
from dockyard.participant.two_phase import (
    AFTER_COMMIT,
    AFTER_PREPARE,
    BEFORE_COMMIT,
    BEFORE_PREPARE,
)
from dockyard.process import failpoints
from dockyard.v1 import participant_pb2
from dockyard_cli.local.ports import free_port
from payment.main import service
from payment.service import MIGRATIONS
from shop.actions import CHARGE
from shop.kernel.v1 import kernel_pb2
from shop.payment.v1 import payment_pb2
from shop.scopes import PAYMENTS
from tests.framework.with_shop.psp.api_harness import API_KEY, NO_MERCHANT
from tests.framework.with_shop.psp.api_harness import MIGRATIONS as PSP_MIGRATIONS
from tests.support.forked_service import ForkedService
from tests.support.jobs import END_DELAYS
from tests.support.participant_commands import (
    CONFIRM,
    DO,
    PREPARE,
    RESERVE,
    UNDO,
    make_command,
    send_batch,
)
from tests.support.running_service import rows
from tests.support.shop_settings import PRIVATE_KEY
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import AUTH_SETTINGS, bearer
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

RECOVERY_TIMEOUT_SECONDS = 60.0
COMMIT_BEFORE, COMMIT_AFTER = commit_failpoints(service.name)
BEFORE_PROVIDER_CALL, AFTER_PROVIDER_CALL = call_failpoints(service.name)
# A payment takes two commits with a provider call between them. Maps each failpoint to a name that is valid in a
# transaction id.
FAILPOINTS = {
    failpoint: failpoint.replace(",", "-")
    for failpoint in (
        COMMIT_BEFORE,
        COMMIT_AFTER,
        BEFORE_PROVIDER_CALL,
        AFTER_PROVIDER_CALL,
        f"{COMMIT_AFTER},{COMMIT_BEFORE}",
        f"{COMMIT_AFTER},{COMMIT_AFTER}",
    )
}
# At these failpoints the payment is already stored, so recovery finishes it even if the client does not retry.
PROVIDER_CALL_FAILPOINTS = (BEFORE_PROVIDER_CALL, AFTER_PROVIDER_CALL)
CHARGE_BODY = {
    "account_id": "ada",
    "amount": {"minor_units": 4900, "currency": "EUR"},
    "card_token": "tok_ok",
}
SELECT_CAPTURED = (
    "SELECT reference, amount_minor - refunded_minor FROM charges WHERE status = 'captured'"
)
SELECT_AUTHORISED = "SELECT reference, 1 FROM charges WHERE status = 'authorised'"
SELECT_POSTED = (
    "SELECT payment_id, sum(amount_minor)::int FROM postings WHERE account ="
    " 'customer:ada' GROUP BY payment_id"
)
SELECT_UNBALANCED = (
    "SELECT entry_id, sum(amount_minor)::int FROM postings GROUP BY entry_id"
    " HAVING sum(amount_minor) <> 0"
)
SELECT_UNFINISHED = "SELECT payment_id, 0 FROM payments WHERE status LIKE '%ing'"


@dataclass(slots=True)
class CrashableServiceProcess:
    """Test wrapper for a service process that can be started with a failpoint, a named place at which it crashes."""

    process: ForkedService
    url: str

    @contextmanager
    def running(self, **settings: str) -> Iterator[ForkedService]:
        """Start the service's process with extra settings, such as a failpoint, and kill it when the block exits."""
        self.process.start(**settings)
        try:
            yield self.process
        finally:
            self.process.kill()


@dataclass(slots=True)
class PaymentCrashHarness:
    """Crash test harness that runs payment and the simulated provider as processes, and reads both databases."""

    payment: CrashableServiceProcess
    grpc_address: str
    payment_database: str
    psp_database: str

    async def charge(self, *transaction_ids: str) -> list[int]:
        """Send concurrent charge requests, one per transaction, and return the HTTP statuses (0 for none)."""
        return await self._post(
            "/v1/payments", [CHARGE_BODY | {"transaction_id": item} for item in transaction_ids]
        )

    async def refund(self, *transaction_ids: str) -> list[int]:
        return [
            status
            for item in transaction_ids
            for status in await self._post(f"/v1/transactions/{item}/refund", [None])
        ]

    async def _post(self, path: str, bodies: Sequence[Mapping[str, Any] | None]) -> list[int]:
        async with httpx.AsyncClient(
            base_url=self.payment.url,
            timeout=WAIT_TIMEOUT_SECONDS,
            trust_env=False,
            headers=bearer("sam", PAYMENTS),
        ) as client:
            return await asyncio.gather(*(_post_for_status(client, path, body) for body in bodies))

    async def execute_batch(
        self,
        operation: participant_pb2.Operation.ValueType,
        *transaction_ids: str,
        mode: participant_pb2.ExecutionMode.ValueType = RESERVE,
    ) -> list[str]:
        """Send payment one gRPC batch with a command per transaction, and return result summaries, or [] on failure."""
        commands = [_build_command(operation, item, mode) for item in transaction_ids]
        async with create_channel(self.grpc_address) as grpc_channel:
            try:
                results = await send_batch(grpc_channel, *commands)
            except DockyardError:
                return []
        success = {CONFIRM: "captured", UNDO: "refunded"}.get(operation, "charged")
        return [result.rejection.code or result.fault.code or success for result in results]

    async def open_authorisations(self) -> list[tuple[str, int]]:
        """Return the payment provider's card authorisations that are neither captured nor voided."""
        return await rows(self.psp_database, SELECT_AUTHORISED)

    async def statuses(self) -> dict[str, str]:
        status_rows = await rows(
            self.payment_database, "SELECT transaction_id || ' ' || status, 0 FROM payments"
        )
        return {
            name: status
            for name, _, status in (str(item).partition(" ") for item, _ in status_rows)
        }

    async def count_unfinished(self) -> int:
        return len(await rows(self.payment_database, SELECT_UNFINISHED))

    async def charged_totals(self) -> dict[str, tuple[int, int]]:
        """Return each transaction's net charge as (amount at the payment provider, amount in the ledger).

        Also assert that the ledger balances, and that no charge is duplicated or lacks a payment.
        """
        unbalanced = await rows(self.payment_database, SELECT_UNBALANCED)
        assert unbalanced == []
        names = dict(
            await rows(self.payment_database, "SELECT payment_id, transaction_id FROM payments")
        )
        captured, posted = (
            await rows(self.psp_database, SELECT_CAPTURED),
            dict(await rows(self.payment_database, SELECT_POSTED)),
        )
        assert len(captured) == len(dict(captured)), "charged twice"
        assert {reference for reference, _ in captured} <= set(names), "charged without a payment"
        return {
            str(name): (dict(captured).get(item, 0), posted.get(item, 0))
            for item, name in names.items()
        }


def _build_command(
    operation: participant_pb2.Operation.ValueType,
    transaction_id: str,
    mode: participant_pb2.ExecutionMode.ValueType,
) -> participant_pb2.Command:
    amount = kernel_pb2.Money(minor_units=4900, currency="EUR")
    charge = payment_pb2.ChargeCard(account_id="ada", amount=amount, card="tok_ok")
    return make_command(CHARGE, charge, transaction_id, operation, mode=mode)


async def _post_for_status(
    client: httpx.AsyncClient, path: str, body: Mapping[str, Any] | None
) -> int:
    key = f"{path}/{body['transaction_id'] if body else ''}"
    try:
        return (await client.post(path, json=body, headers={"Idempotency-Key": key})).status_code
    except httpx.HTTPError:
        return 0


@pytest_asyncio.fixture
async def stack(
    make_database: DatabaseFactory, tmp_path: Path
) -> AsyncIterator[PaymentCrashHarness]:
    psp_database = await make_database("psp", PSP_MIGRATIONS)
    payment_database = await make_database("payment", MIGRATIONS)
    psp = _build_process(
        "psp",
        tmp_path,
        database_url=psp_database,
        api_key=API_KEY,
        peers=json.dumps({"payment": NO_MERCHANT}),
    )
    grpc_port = str(free_port())
    payment = _build_process(
        "payment",
        tmp_path,
        database_url=payment_database,
        internal_grpc_port=grpc_port,
        psp_api_key=API_KEY,
        peers=json.dumps({"psp": psp.url}),
        card_private_keys=PRIVATE_KEY,
        # Recovery must not resume payments from an earlier crash, unless a test overrides this setting.
        recovery_min_age_seconds="3600",
        # Long enough for a batch to return final results even on a slow machine.
        batch_response_timeout_seconds="10",
    )
    with psp.running():
        yield PaymentCrashHarness(payment, f"127.0.0.1:{grpc_port}", payment_database, psp_database)


def _build_process(name: str, log_dir: Path, **settings: str) -> CrashableServiceProcess:
    port = free_port()
    url = f"http://127.0.0.1:{port}"
    settings |= {
        key: value if isinstance(value, str) else json.dumps(value)
        for key, value in AUTH_SETTINGS.items()
    }
    environ = {
        f"DOCKYARD_{name.upper()}_{field.upper()}": value for field, value in settings.items()
    }
    environ[f"DOCKYARD_{name.upper()}_HTTP_PORT"] = str(port)
    environ[f"DOCKYARD_{name.upper()}_ADMIN_HTTP_PORT"] = str(free_port())
    return CrashableServiceProcess(ForkedService(name, environ, url, log_dir / f"{name}.log"), url)


def test_every_payment_failpoint_is_covered() -> None:
    declared = {name for name in failpoints.declared_names() if name.startswith("payment.")}
    declared -= set(
        erasure_failpoints("payment")
    )  # See tests/framework/with_shop/end_to_end/test_erasure.py.
    assert {failpoint.split(",")[-1] for failpoint in FAILPOINTS} == declared


async def test_charge_is_applied_once_or_refunded_after_any_crash(
    stack: PaymentCrashHarness,
) -> None:
    retried_ids, refunded_ids = (
        [f"retry-{item}" for item in FAILPOINTS.values()],
        [f"refund-{item}" for item in FAILPOINTS.values()],
    )
    for failpoint, name in FAILPOINTS.items():
        with stack.payment.running(failpoint=failpoint) as process:
            assert 0 in await stack.charge(f"retry-{name}", f"refund-{name}"), failpoint
            assert process.wait_killed(), failpoint
    with stack.payment.running():
        assert set(await stack.refund(*refunded_ids)) == {200}
        assert (
            await stack.charge(*retried_ids)
            == await stack.charge(*retried_ids)
            == [201] * len(retried_ids)
        )
        # Each charge was either made and refunded (201), or is now blocked by the refund (409).
        assert set(await stack.charge(*refunded_ids)) <= {201, 409}
    totals = await stack.charged_totals()
    assert {item: totals[item] for item in retried_ids} == dict.fromkeys(retried_ids, (4900, 4900))
    assert {totals[item] for item in refunded_ids if item in totals} == {(0, 0)}


@pytest.mark.sweep
async def test_refund_is_applied_once_after_any_crash(stack: PaymentCrashHarness) -> None:
    with stack.payment.running():
        assert await stack.charge(*FAILPOINTS.values()) == [201] * len(FAILPOINTS)
    for failpoint, name in FAILPOINTS.items():
        with stack.payment.running(failpoint=failpoint) as process:
            assert await stack.refund(name) == [0], failpoint
            assert process.wait_killed(), failpoint
    with stack.payment.running():
        for _ in range(2):
            assert await stack.refund(*FAILPOINTS.values()) == [200] * len(FAILPOINTS)
    assert await stack.charged_totals() == dict.fromkeys(FAILPOINTS.values(), (0, 0))


@pytest.mark.sweep
async def test_recovery_finishes_charges_and_refunds_without_a_retry(
    stack: PaymentCrashHarness,
) -> None:
    for failpoint in PROVIDER_CALL_FAILPOINTS:
        with stack.payment.running(failpoint=failpoint) as process:
            assert await stack.charge(f"charge-{failpoint}") == [0], failpoint
            assert process.wait_killed(), failpoint
    with stack.payment.running():
        assert await stack.charge("refund") == [201]
    with stack.payment.running(failpoint=AFTER_PROVIDER_CALL) as process:
        assert await stack.refund("refund") == [0]
        assert process.wait_killed()
    assert await stack.count_unfinished() == len(PROVIDER_CALL_FAILPOINTS) + 1
    await rows(stack.payment_database, END_DELAYS)
    with stack.payment.running(recovery_min_age_seconds="1", recovery_interval_seconds="0.1"):
        async with asyncio.timeout(RECOVERY_TIMEOUT_SECONDS):
            while await stack.count_unfinished():  # noqa: ASYNC110
                await asyncio.sleep(0.05)  # poll: another process changes the database
    assert await stack.charged_totals() == {
        f"charge-{failpoint}": (4900, 4900) for failpoint in PROVIDER_CALL_FAILPOINTS
    } | {"refund": (0, 0)}


# Charges in the RESERVE and PREPARE modes.


@pytest.mark.sweep
async def test_hold_is_captured_or_voided_once_after_any_crash(stack: PaymentCrashHarness) -> None:
    confirmed_ids, undone_ids = (
        [f"confirm-{item}" for item in FAILPOINTS.values()],
        [f"undo-{item}" for item in FAILPOINTS.values()],
    )
    for failpoint, name in FAILPOINTS.items():
        with stack.payment.running(failpoint=failpoint) as process:
            assert await stack.execute_batch(DO, f"confirm-{name}", f"undo-{name}") == [], failpoint
            assert process.wait_killed(), failpoint
    with stack.payment.running():
        assert await stack.execute_batch(DO, *confirmed_ids) == ["charged"] * len(confirmed_ids)
    for failpoint, name in FAILPOINTS.items():
        with stack.payment.running(failpoint=failpoint) as process:
            assert await stack.execute_batch(CONFIRM, f"confirm-{name}") == [], failpoint
            assert process.wait_killed(), failpoint
        with stack.payment.running(failpoint=failpoint) as process:
            # If the action was never stored, the undo needs no provider call and may not reach the failpoint.
            results = await stack.execute_batch(UNDO, f"undo-{name}")
            assert (results == [] and process.wait_killed()) or results == ["refunded"], failpoint
    with stack.payment.running():
        for _ in range(2):
            assert await stack.execute_batch(CONFIRM, *confirmed_ids) == ["captured"] * len(
                confirmed_ids
            )
            assert await stack.execute_batch(UNDO, *undone_ids) == ["refunded"] * len(undone_ids)
    totals = await stack.charged_totals()
    assert {item: totals[item] for item in confirmed_ids} == dict.fromkeys(
        confirmed_ids, (4900, 4900)
    )
    assert {totals[item] for item in undone_ids if item in totals} == {(0, 0)}
    assert (await stack.open_authorisations(), await stack.count_unfinished()) == ([], 0)


@pytest.mark.sweep
async def test_prepared_charge_is_captured_or_voided_once_after_any_crash(
    stack: PaymentCrashHarness,
) -> None:
    prepare_failpoints = (BEFORE_PREPARE, AFTER_PREPARE)
    for failpoint in prepare_failpoints:
        for prefix in ("confirm", "undo"):
            with stack.payment.running(failpoint=failpoint) as process:
                assert await stack.execute_batch(DO, f"{prefix}-{failpoint}", mode=PREPARE) == [], (
                    failpoint
                )
                assert process.wait_killed(), failpoint
    confirmed_ids, undone_ids = (
        [f"confirm-{failpoint}" for failpoint in prepare_failpoints],
        [f"undo-{failpoint}" for failpoint in prepare_failpoints],
    )
    with stack.payment.running():
        assert await stack.execute_batch(DO, *confirmed_ids, mode=PREPARE) == ["charged"] * 2
        assert await stack.execute_batch(UNDO, *undone_ids, mode=PREPARE) == ["refunded"] * 2
    for failpoint, name in zip((BEFORE_COMMIT, AFTER_COMMIT), confirmed_ids, strict=True):
        with stack.payment.running(failpoint=failpoint) as process:
            assert await stack.execute_batch(CONFIRM, name, mode=PREPARE) == [], failpoint
            assert process.wait_killed(), failpoint
    with stack.payment.running():
        assert await stack.execute_batch(CONFIRM, *confirmed_ids, mode=PREPARE) == ["captured"] * 2
    assert await stack.charged_totals() == dict.fromkeys(
        confirmed_ids, (4900, 4900)
    ) | dict.fromkeys(undone_ids, (0, 0))
    assert (await stack.open_authorisations(), await stack.count_unfinished()) == ([], 0)


@pytest.mark.sweep
async def test_recovery_finishes_hold_operations_without_a_retry(
    stack: PaymentCrashHarness,
) -> None:
    with stack.payment.running():
        assert await stack.execute_batch(DO, "capturing", "voiding") == ["charged"] * 2
        assert await stack.execute_batch(DO, "prepared", mode=PREPARE) == ["charged"]
    for operation, name, failpoint in (
        (DO, "authorising", BEFORE_PROVIDER_CALL),
        (CONFIRM, "capturing", AFTER_PROVIDER_CALL),
        (UNDO, "voiding", AFTER_PROVIDER_CALL),
    ):
        with stack.payment.running(failpoint=failpoint) as process:
            assert await stack.execute_batch(operation, name) == []
            assert process.wait_killed()
    with stack.payment.running(failpoint=AFTER_COMMIT) as process:
        assert await stack.execute_batch(CONFIRM, "prepared", mode=PREPARE) == []
        assert process.wait_killed()
    after_crash = {
        "authorising": "authorising",
        "capturing": "capturing",
        "voiding": "voiding",
        "prepared": "capturing",
    }
    assert await stack.statuses() == after_crash
    await rows(stack.payment_database, END_DELAYS)
    with stack.payment.running(recovery_min_age_seconds="1", recovery_interval_seconds="0.1"):
        async with asyncio.timeout(RECOVERY_TIMEOUT_SECONDS):
            while await stack.count_unfinished():  # noqa: ASYNC110
                await asyncio.sleep(0.05)  # poll: another process changes the database
    after_recovery = {
        "authorising": "authorised",
        "capturing": "charged",
        "voiding": "voided",
        "prepared": "charged",
    }
    assert await stack.statuses() == after_recovery
    assert {
        name for name, money in (await stack.charged_totals()).items() if money == (4900, 4900)
    } == {
        "capturing",
        "prepared",
    }
