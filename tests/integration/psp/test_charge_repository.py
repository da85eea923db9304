"""Test that the simulated provider reports a refund batch as in doubt if a read fails after the write."""

from contextlib import AbstractAsyncContextManager

import pytest

from dockyard.db.connection import Connection
from dockyard.db.database import Database
from dockyard.errors import InDoubtError, UnavailableError
from dockyard.runtime.clock import IdGenerator, SystemClock
from psp.adapters.postgres import PostgresChargeRepository
from psp.domain import Charge, ChargeRequest, Refund, RefundRequest
from tests.conftest import DatabaseFactory
from tests.integration.psp.api_harness import MIGRATIONS


async def test_read_failure_after_a_refund_is_written_is_in_doubt(
    make_database: DatabaseFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail_after_write() -> AbstractAsyncContextManager[Connection]:
        if not remaining_reads:
            raise UnavailableError("the database is unavailable")
        return remaining_reads.pop()

    database = Database.open(await make_database("psp", MIGRATIONS), 1, "test")
    store = PostgresChargeRepository(database, IdGenerator(SystemClock()))
    first, second = await store.charge([ChargeRequest(key, key, 500, "EUR", "tok_ok") for key in ("a", "b")])
    assert isinstance(first, Charge) and isinstance(second, Charge)
    duplicate, new = RefundRequest("r1", first.charge_id, 500), RefundRequest("r2", second.charge_id, 500)
    await store.refund([duplicate])
    with monkeypatch.context() as patched:
        remaining_reads = [database.read()]
        patched.setattr(database, "read", fail_after_write)
        with pytest.raises(InDoubtError):
            await store.refund([duplicate, new])
    assert [isinstance(result, Refund) for result in await store.refund([duplicate, new])] == [True, True]
    await database.close()
