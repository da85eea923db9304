"""Tests that every checkout event has a publisher and a consumer, and that the documented diagram matches.

With `DOCKYARD_REWRITE_TRANSCRIPTS` set, the diagram in docs/coordination.md is regenerated instead.
"""

import os

from dockyard.choreography import ActionRule, CompensationRule, validate_rules
from dockyard.choreography.declarations import get_publications
from dockyard.choreography.flow import render_diagram
from shop.checkout_steps import CONFIRMING_EVENTS, INITIAL_EVENTS, PENDING_EVENTS, REJECTING_EVENTS, STEPS
from tests.architecture.source_files import ROOT
from tests.checkout_event_helpers import RULES

PAGE = ROOT / "docs" / "coordination.md"
FENCE, END = "```mermaid\nflowchart LR\n", "```\n"


def test_every_event_has_a_publisher_and_a_consumer() -> None:
    terminal_events = (*CONFIRMING_EVENTS, *REJECTING_EVENTS, *PENDING_EVENTS)
    assert validate_rules(RULES, initial_events=INITIAL_EVENTS, terminal_events=terminal_events) == []


def test_each_participant_publishes_the_events_of_its_step() -> None:
    reported = {(rule.action, publish.event_type) for rule in RULES for publish in get_publications(rule)}
    outcomes = {(action, event) for action, *events in STEPS for event in events}
    assert outcomes <= reported and {event for _, event in reported - outcomes} == {*PENDING_EVENTS}


def test_the_rules_form_the_chain_that_timelines_describe() -> None:
    """The order service passes `is_chain` to its tracker."""
    start, abort = INITIAL_EVENTS
    forward: list[set[type]] = [{start}, *({step.completed} for step in STEPS[:-1])]
    back: list[set[type]] = [*({step.rejected, step.compensated} for step in STEPS[1:]), {abort}]
    for kind, expected in ((ActionRule, forward), (CompensationRule, back)):
        rules = [rule for rule in RULES if isinstance(rule, kind)]
        assert [{rule.on for rule in rules if rule.action == step.action} for step in STEPS] == expected


def test_documented_diagram_matches_the_rules() -> None:
    page = PAGE.read_text(encoding="utf-8")
    begin = page.index(FENCE)
    before, rest = page[:begin], page[begin:]
    after = rest[rest.index(END, 1) :]
    generated = before + "```mermaid\n" + render_diagram(RULES) + after
    if os.environ.get("DOCKYARD_REWRITE_TRANSCRIPTS"):
        PAGE.write_text(generated, encoding="utf-8")
    else:
        assert page == generated, "run `make transcripts` and review the diff"
