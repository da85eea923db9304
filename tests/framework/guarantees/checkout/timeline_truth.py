"""The comparison of an order's timeline with the tables of the participants and of the payment provider."""

import re
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from datetime import datetime, timedelta
from typing import Any, NamedTuple

from dockyard import ActionLabels
from inventory.labels import LABELS as INVENTORY_LABELS
from payment.labels import LABELS as PAYMENT_LABELS
from shipping.labels import LABELS as SHIPPING_LABELS
from shop.money import Money
from tests.support.shop_topics import get_choreography

# Takes a service, a query and its arguments.
Query = Callable[..., list[tuple[Any, ...]]]

LABELS = {"inventory": INVENTORY_LABELS, "payment": PAYMENT_LABELS, "shipping": SHIPPING_LABELS}
# An entry of the saga log that claims, without a condition, that a step was undone.
LOGGED_UNDO = re.compile(r"\S+ (compensated|cancelled|rolled back)")
# A timeline's times are rounded to this.
PRECISION = timedelta(milliseconds=1)


class Facts(NamedTuple):
    """The state of a step in its service's tables: whether it took effect, and whether it was then undone."""

    is_applied: bool
    is_undone: bool


def find_untruths(timeline: Mapping[str, Any], coordination: str, rows: Query) -> list[str]:
    """Describe each difference between the admin API's timeline of a finished order and the tables."""
    order_id = timeline["transaction_id"]
    is_confirmed = bool(
        rows(
            "order",
            "SELECT FROM dockyard.events WHERE stream_id = $1 AND type = 'OrderConfirmed'",
            order_id,
        )
    )
    untruths = [*_compare_charge(timeline, rows)]
    for service, facts in _read_facts(order_id, rows).items():
        expected = _expected_effects(
            LABELS[service], facts, coordination, is_confirmed=is_confirmed
        )
        untruths += _compare_effects(timeline, service, expected)
        # A prepared transaction that is rolled back leaves no row to compare with.
        if coordination != "twophase" or service == "payment":
            untruths += _compare_undo(timeline, service, facts, coordination)
    return untruths


def _read_facts(order_id: str, rows: Query) -> dict[str, Facts]:
    queries = {
        "inventory": "SELECT true, status = 'restocked' FROM deductions WHERE transaction_id = $1",
        "shipping": "SELECT true, status = 'cancelled' FROM shipments WHERE transaction_id = $1",
        "payment": "SELECT true, status IN ('refunded', 'voided') FROM payments"
        " WHERE transaction_id = $1 AND provider_reference <> ''",
    }
    return {
        service: Facts(*next(iter(rows(service, query, order_id)), (False, False)))
        for service, query in queries.items()
    }


def _expected_effects(
    labels: ActionLabels, facts: Facts, coordination: str, *, is_confirmed: bool
) -> list[str]:
    if not facts.is_applied:
        return []
    compensation = [labels.compensated] if facts.is_undone else []
    if coordination not in {"tcc", "twophase"}:
        return [labels.done, *compensation]
    first_phase = labels.held if coordination == "tcc" else labels.prepared
    return (
        [first_phase, labels.confirmed, *compensation]
        if is_confirmed
        else [first_phase, labels.cancelled]
    )


def _compare_effects(
    timeline: Mapping[str, Any], service: str, expected: list[str]
) -> Iterator[str]:
    """Check that the timeline has each effect of a service once, and no other."""
    entries, labels = (
        [entry for entry in timeline["entries"] if entry["service"] == service],
        LABELS[service],
    )
    if any(entry["kind"] == "unavailable" for entry in entries):
        return
    effects = {
        labels.done,
        labels.compensated,
        labels.held,
        labels.prepared,
        labels.confirmed,
        labels.cancelled,
    }
    reported = [entry["description"] for entry in entries if entry["description"] in effects]
    if Counter(reported) != Counter(expected):
        yield f"{service} reports {reported}, but its tables show {expected}"
    if expected and (
        repeated := [entry for entry in entries if entry["description"].endswith(" done")]
    ):
        yield f"the saga log repeats effects of {service}: {repeated}"


def _compare_undo(
    timeline: Mapping[str, Any], service: str, facts: Facts, coordination: str
) -> Iterator[str]:
    """Check what the coordinator says about undoing a step: in its log, its messages and its list of steps."""
    steps = get_choreography().steps if coordination == "choreographed" else ()
    events = [step.compensated.__name__ for step in steps if step.action.participant == service]
    for entry in timeline["entries"]:
        is_logged = (entry["service"], entry["kind"]) == (service, "log") and LOGGED_UNDO.fullmatch(
            entry["description"]
        )
        if (
            is_logged or any(event in entry["description"] for event in events)
        ) and not facts.is_undone:
            yield f"the timeline says '{entry['description']}', but {service} has undone nothing"
    for step in timeline["steps"]:
        if step["service"] == service and step["had_effect"] not in {None, facts.is_undone}:
            yield f"{step['name']} has had_effect={step['had_effect']}, but the tables show {facts}"


def _compare_charge(timeline: Mapping[str, Any], rows: Query) -> Iterator[str]:
    """Check the amounts, and that no charge or refund is dated before the payment provider has made it."""
    payments = rows(
        "payment",
        "SELECT payment_id FROM payments WHERE transaction_id = $1",
        timeline["transaction_id"],
    )
    query = """
        SELECT charges.amount_minor, currency, charges.created_at, refunds.created_at
          FROM charges LEFT JOIN refunds USING (charge_id) WHERE reference = ANY($1::text[])
    """
    for minor_units, currency, charged_at, refunded_at in rows(
        "psp", query, [row[0] for row in payments]
    ):
        times = {
            PAYMENT_LABELS.done: charged_at,
            PAYMENT_LABELS.held: charged_at,
            PAYMENT_LABELS.compensated: refunded_at,
        }
        for entry in (entry for entry in timeline["entries"] if entry["description"] in times):
            made_at = times[entry["description"]]
            if made_at is None or datetime.fromisoformat(entry["at"]) + PRECISION < made_at:
                yield f"'{entry['description']}' is dated {entry['at']}, but the provider's time is {made_at}"
            if entry["detail"] != str(Money(minor_units, currency)):
                yield f"'{entry['description']}' shows {entry['detail']!r} for {minor_units} minor units of {currency}"
