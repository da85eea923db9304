"""Tests that every checkout event has a publisher and a consumer, and that the documented diagram matches.

With `DOCKYARD_REWRITE_TRANSCRIPTS` set, the diagram in docs/coordination.md is regenerated instead.
"""

import os
from dataclasses import replace

from dockyard.choreography.rules import ChoreographyRule, ServiceRules, render_diagram, validate_rules
from inventory.choreography import RULES as INVENTORY
from order.choreography import PUBLISHED_EVENTS
from order.choreography import RULES as ORDER
from payment.choreography import RULES as PAYMENT
from shipping.choreography import RULES as SHIPPING
from tests.architecture.source_files import ROOT

RULE_SETS = (ORDER, INVENTORY, PAYMENT, SHIPPING)
PAGE = ROOT / "docs" / "coordination.md"
FENCE, END = "```mermaid\nflowchart LR\n", "```\n"


def test_every_event_has_a_publisher_and_a_consumer() -> None:
    assert validate_rules(RULE_SETS, PUBLISHED_EVENTS, ()) == []


def test_missing_service_is_reported() -> None:
    assert validate_rules((ORDER, INVENTORY, SHIPPING), PUBLISHED_EVENTS, ()) == [
        "no service publishes PaymentCharged, but a rule consumes it",
        "no service publishes PaymentRefunded, but a rule consumes it",
        "no service publishes PaymentRejected, but a rule consumes it",
        "no service consumes ShipmentCancelled",
        "no service consumes ShipmentRejected",
        "no service consumes StockDeducted",
    ]


def test_two_rules_for_one_event_are_reported() -> None:
    with_duplicate_rule = replace(
        SHIPPING, rules=(*SHIPPING.rules, ChoreographyRule(on="PaymentCharged", effect="weigh"))
    )
    assert validate_rules((ORDER, INVENTORY, PAYMENT, with_duplicate_rule), PUBLISHED_EVENTS, ()) == [
        "shipping has two rules on PaymentCharged"
    ]


def test_initial_event_without_a_consumer_is_reported() -> None:
    assert validate_rules((ServiceRules("order", ()),), ("OrderPlaced",), ()) == ["no service consumes OrderPlaced"]


def test_documented_diagram_matches_the_rules() -> None:
    page = PAGE.read_text(encoding="utf-8")
    begin = page.index(FENCE)
    before, rest = page[:begin], page[begin:]
    after = rest[rest.index(END, 1) :]
    generated = before + "```mermaid\n" + render_diagram(RULE_SETS, PUBLISHED_EVENTS) + after
    if os.environ.get("DOCKYARD_REWRITE_TRANSCRIPTS"):
        PAGE.write_text(generated, encoding="utf-8")
    else:
        assert page == generated, "run `make transcripts` and review the diff"
