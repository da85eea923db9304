"""A choreography is a table: on this event have that effect, then say this; refused, say that.

Each service writes only its own part. Put together, the parts can be checked (nobody waits for an event that nobody
sends, nothing is said that nobody hears) and drawn.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class ChoreographyRule:
    """On `on` have `effect`, then say `then`; if the answer is no, say `refused`. Events without their package.

    An empty `then` or `refused` says nothing more: this is where a checkout ends, or the effect cannot be refused.
    Those after this step need not know the fields of the checkout that it `forgets`.
    """

    on: str
    effect: str
    then: str = ""
    on_rejection: str = ""
    redacted_fields: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class ServiceRules:
    """One service's rules."""

    service: str
    rules: tuple[ChoreographyRule, ...]

    def rule_for(self, event: str) -> ChoreographyRule:
        return next(rule for rule in self.rules if rule.on == event)

    @property
    def consumed_events(self) -> tuple[str, ...]:
        """The events this service waits for."""
        return tuple(rule.on for rule in self.rules)


def validate_rules(
    rule_sets: Sequence[ServiceRules], initial_events: Sequence[str], terminal_events: Sequence[str]
) -> list[str]:
    """What is wrong with the parts together, in sentences; `begins` comes from outside, `ends` needs no listener."""
    published = {
        event for rule_set in rule_sets for rule in rule_set.rules for event in (rule.then, rule.on_rejection) if event
    }
    consumed = {rule.on for rule_set in rule_sets for rule in rule_set.rules}
    errors = [
        f"nobody says {event}, yet somebody waits for it"
        for event in sorted(consumed - published - set(initial_events))
    ]
    errors += [
        f"nobody listens to {event}"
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
    """The choreography as a Mermaid flowchart: effects as nodes, events as arrows, refusals dashed."""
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
    """One rule for each effect, in order."""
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
