"""What the card processor's store says of a batch of which a part is done already."""

from contextlib import AbstractAsyncContextManager

import pytest

from libs.kernel.errors import InDoubt, Unavailable
from libs.runtime.clock import Ids, SystemClock
from libs.runtime.connection import Connection
from libs.runtime.database import Database
from services.psp.adapters.postgres import PostgresCharges
from services.psp.domain import Charge, ChargeRequest, Refund, RefundRequest
from tests.conftest import MakeDatabase
from tests.integration.psp.serving import MIGRATIONS


async def test_a_refund_that_was_given_is_not_called_impossible_because_nobody_could_look_at_another(
    make_database: MakeDatabase, monkeypatch: pytest.MonkeyPatch
) -> None:
    def away_after_the_write() -> AbstractAsyncContextManager[Connection]:
        if not reads_left:
            raise Unavailable("the database went away")
        return reads_left.pop()

    database = Database.open(await make_database("psp", MIGRATIONS), 1, "test")
    store = PostgresCharges(database, Ids(SystemClock()))
    first, second = await store.charge([ChargeRequest(key, key, 500, "EUR", "tok_ok") for key in ("a", "b")])
    assert isinstance(first, Charge) and isinstance(second, Charge)
    repeated, new = RefundRequest("r1", first.charge_id, 500), RefundRequest("r2", second.charge_id, 500)
    await store.refund([repeated])
    with monkeypatch.context() as patched:
        reads_left = [database.read()]
        patched.setattr(database, "read", away_after_the_write)
        with pytest.raises(InDoubt):
            await store.refund([repeated, new])
    assert [isinstance(one, Refund) for one in await store.refund([repeated, new])] == [True, True]
    await database.close()
