"""Declarative rules for a choreographed saga, with a validator and a diagram renderer.

Each service declares only its own rules. The combined rules can be checked for events that have no publisher or no
consumer. See docs/coordination.md and ADR 11.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class ChoreographyRule:
    """One step of a choreographed saga: the triggering event, the action to run, and the events to publish.

    Events are named by their protobuf message name, without the package.

    Attributes:
        on: The event that triggers the rule.
        effect: The name of the action or compensation to run.
        then: The event to publish on success. Empty if the checkout ends here.
        on_rejection: The event to publish on rejection. Empty if the effect must not be rejected.
        redacted_fields: Checkout fields to clear in the published event, because later steps do not need them.
    """

    on: str
    effect: str
    then: str = ""
    on_rejection: str = ""
    redacted_fields: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class ServiceRules:
    """The choreography rules that define one service's part in a saga."""

    service: str
    rules: tuple[ChoreographyRule, ...]

    def rule_for(self, event: str) -> ChoreographyRule:
        """Return the service's choreography rule for an event name, which must be in `consumed_events`."""
        return next(rule for rule in self.rules if rule.on == event)

    @property
    def consumed_events(self) -> tuple[str, ...]:
        """The names of the events that trigger this service's choreography rules."""
        return tuple(rule.on for rule in self.rules)


def validate_rules(
    rule_sets: Sequence[ServiceRules], initial_events: Sequence[str], terminal_events: Sequence[str]
) -> list[str]:
    """Check the combined choreography rules for unpublished events, unconsumed events and duplicate rules.

    Args:
        rule_sets: The rules of every service.
        initial_events: Events that are published outside the rules and start a flow.
        terminal_events: Events that need no consumer.

    Returns:
        One message per problem, or an empty list if the rules are consistent.
    """
    published = {
        event for rule_set in rule_sets for rule in rule_set.rules for event in (rule.then, rule.on_rejection) if event
    }
    consumed = {rule.on for rule_set in rule_sets for rule in rule_set.rules}
    errors = [
        f"no service publishes {event}, but a rule consumes it"
        for event in sorted(consumed - published - set(initial_events))
    ]
    errors += [
        f"no service consumes {event}"
        for event in sorted((published | set(initial_events)) - consumed - set(terminal_events))
    ]
    errors += [
        f"{rule_set.service} has two rules on {event}"
        for rule_set in rule_sets
        for event in sorted({rule.on for rule in rule_set.rules})
        if sum(rule.on == event for rule in rule_set.rules) > 1
    ]
    return errors


def render_diagram(rule_sets: Sequence[ServiceRules], initial_events: Sequence[str]) -> str:
    """Render choreography rules as a Mermaid flowchart: the services' actions are nodes, and events are arrows.

    Rejection events are drawn as dashed arrows.
    """
    lines = ["flowchart LR"]
    lines += [f"    {event}([{event}])" for event in initial_events]
    for rule_set in rule_sets:
        lines += [f"    subgraph {rule_set.service}"]
        lines += [f"        {_node_id(rule_set, rule)}[{rule.effect}]" for rule in _distinct_rules(rule_set)]
        lines += ["    end"]
    initial_arrows = [
        f"    {rule.on} --> {_node_id(rule_set, rule)}"
        for rule_set in rule_sets
        for rule in rule_set.rules
        if rule.on in initial_events
    ]
    lines += [*initial_arrows, *sorted(set(_arrows(rule_sets)))]
    return "\n".join(lines) + "\n"


def _distinct_rules(rule_set: ServiceRules) -> list[ChoreographyRule]:
    """Return one choreography rule for each distinct action of a service, to draw as the nodes of a diagram."""
    return list({rule.effect: rule for rule in reversed(rule_set.rules)}.values())[::-1]


def _arrows(rule_sets: Sequence[ServiceRules]) -> Iterator[str]:
    for rule_set in rule_sets:
        for rule in rule_set.rules:
            for event, arrow in ((rule.then, "-->"), (rule.on_rejection, "-.->")):
                for other in rule_sets:
                    for next_rule in other.rules:
                        if event and next_rule.on == event:
                            yield f"    {_node_id(rule_set, rule)} {arrow}|{event}| {_node_id(other, next_rule)}"


def _node_id(rule_set: ServiceRules, rule: ChoreographyRule) -> str:
    return f"{rule_set.service}_{rule.effect.replace('-', '_')}"
