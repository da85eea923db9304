"""A test that the documented diagram matches the choreographed checkout.

With `DOCKYARD_REWRITE_TRANSCRIPTS` set, the diagram in docs/explanation/coordination.md is regenerated instead.
"""

import os
from collections.abc import Iterator

from shop.choreography import CHOREOGRAPHED_CHECKOUT as CHECKOUT
from tests.repository.architecture.source_files import ROOT

PAGE = ROOT / "docs/explanation/coordination.md"
FENCE, END = "```mermaid\nflowchart LR\n", "```\n"


def list_arrows() -> Iterator[str]:
    for step in CHECKOUT.steps:
        for arrow, events in (
            ("-->", [CHECKOUT.action_trigger(step)]),
            ("-.->", CHECKOUT.compensation_triggers(step)),
        ):
            (publisher,) = CHECKOUT.topic.publishers_of(events[0])
            label = ", ".join(event.__name__ for event in events)
            yield f"    {publisher} {arrow}|{label}| {step.action.participant}\n"


def test_documented_diagram_matches_the_choreography() -> None:
    page = PAGE.read_text(encoding="utf-8")
    before, _, rest = page.partition(FENCE)
    generated = before + FENCE + "".join(list_arrows()) + rest[rest.index(END) :]
    if os.environ.get("DOCKYARD_REWRITE_TRANSCRIPTS"):
        PAGE.write_text(generated, encoding="utf-8")
    else:
        assert page == generated, "run `make transcripts` and review the diff"
