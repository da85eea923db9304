"""What a service has begun and not ended is seen in its metrics, however its tables are called."""

from typing import Any

import pytest

from dockyard.local.vitals import Vitals, read
from libs.runtime.clock import SystemClock
from libs.runtime.database import Database
from libs.runtime.lookout import PREPARED, Lookout
from libs.telemetry import metrics, names
from services.inventory import main as inventory
from services.inventory.adapters.queries import HOLDS as INVENTORY
from services.order import main as order
from services.order.adapters.lookout import LOOKS as ORDER
from services.payment import main as payment
from services.payment.adapters.queries import BACKLOG as PAYMENT
from services.shipping import main as shipping
from services.shipping.adapters.queries import HOLDS as SHIPPING
from tests.conftest import MakeDatabase
from tests.integration.audit.test_planted import told

ANSWERS: dict[str, tuple[Any, Any, tuple[str, ...], Vitals, dict[str, int]]] = {
    "order": (
        order,
        ORDER,
        (
            """
            INSERT INTO sagas (saga_id, saga, version, status, input, traceparent, started_at, updated_at,
                               parked_reason)
            VALUES ('ord_1', 'checkout', 1, 'running', '{}', '', now(), now() - interval '50 s', ''),
                   ('ord_2', 'checkout', 1, 'parked', '{}', '', now(), now() - interval '99 s', 'why'),
                   ('ord_3', 'checkout', 1, 'ended', '{}', '', now(), now() - interval '99 s', '')
            """,
            """
            INSERT INTO choreographies (order_id, traceparent, status, started_at, last_progress_at, deadline_at)
            VALUES ('ord_4', '', 'running', now(), now(), now() + interval '9 s')
            """,
        ),
        Vitals({"sagas": 50, "choreographies": 0}, {"sagas": 1}),
        {"sagas": 1, "choreographies": 1},
    ),
    "inventory": (
        inventory,
        (INVENTORY.backlog, PREPARED),
        (
            """
            INSERT INTO deductions (transaction_id, lines, status, lease_until)
            VALUES ('ord_1', '[]', 'held', now() - interval '40 s'), ('ord_2', '[]', 'deducted', NULL)
            """,
        ),
        Vitals({"holds": 40, "prepared transactions": 0}),
        {"holds": 1, "prepared transactions": 0},
    ),
    "payment": (
        payment,
        (*PAYMENT, PREPARED),
        (
            "INSERT INTO accounts VALUES ('ada', 'Ada')",
            """
            INSERT INTO payments (payment_id, transaction_id, step, account_id, amount_minor, currency, card_token,
                                  status, created_at, lease_until)
            VALUES ('pay_1', 'o1', 's', 'ada', 1, 'EUR', 't', 'charging', now() - interval '60 s', NULL),
                   ('pay_2', 'o2', 's', 'ada', 1, 'EUR', 't', 'authorised', now(), now() - interval '70 s')
            """,
        ),
        Vitals({"holds": 70, "payments": 60, "prepared transactions": 0}),
        {"holds": 1, "payments": 1, "prepared transactions": 0},
    ),
    "shipping": (
        shipping,
        (SHIPPING.backlog, PREPARED),
        (),
        Vitals({"holds": 0, "prepared transactions": 0}),
        {"holds": 0},
    ),
}


@pytest.mark.parametrize("name", ANSWERS)
async def test_what_is_begun_and_not_ended_is_seen(name: str, make_database: MakeDatabase) -> None:
    module, looks, statements, expected, unfinished = ANSWERS[name]
    url = await make_database(f"look-{name}", module.MIGRATIONS)
    await told(url, *statements)
    database = Database.open(url, 1, "test")
    await Lookout(database, looks, SystemClock()).look()
    await database.close()
    seen = read(metrics.render().decode())
    assert {
        what: pytest.approx(seconds, abs=30) for what, seconds in expected.lag_seconds.items()
    }.items() <= seen.lag_seconds.items()
    assert expected.parked.items() <= seen.parked.items()
    for what, count in unfinished.items():
        assert metrics.REGISTRY.get_sample_value(names.METRIC_UNFINISHED, {"component": what}) == count, what
