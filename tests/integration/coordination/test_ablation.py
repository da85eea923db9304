"""What each part is there for: without it, cases of the contract that are kept otherwise are broken."""

from collections.abc import Iterator

import pytest

from libs.topology import MESSAGING_SERVICES, PARTICIPANTS
from tests.conftest import StartPlatform
from tests.integration.coordination import contract_cases
from tests.integration.coordination.conftest import open_harness
from tests.integration.coordination.contract_cases import ContractCase
from tests.integration.coordination.harness import ContractHarness, ContractViolationError

# Who goes without which part, and what of it is seen.
EXPECTED_VIOLATIONS = {
    "barrier": (PARTICIPANTS, "did what was undone"),
    "inbox": (MESSAGING_SERVICES, "because a message came twice"),
    "decision-log": (("order",), "G3 stock-not-deducted"),
}
# Without the part, this case of the contract is broken in this style.
ABLATIONS: list[tuple[str, str, ContractCase]] = [
    # Before what leaves rows locked by a transaction that nobody may have prepared.
    ("inbox", "choreographed", contract_cases.duplicate_messages),
    ("barrier", "orchestrated", contract_cases.undo_before_do),
    ("barrier", "tcc", contract_cases.undo_before_do),
    ("barrier", "twophase", contract_cases.undo_before_do),
    ("decision-log", "tcc", contract_cases.hold_expires),
    ("decision-log", "twophase", contract_cases.hold_expires),
]

# One style for each part.
DEFAULT_ABLATIONS = {ablation[0]: ablation for ablation in reversed(ABLATIONS)}.values()


@pytest.fixture(scope="module")
def ablated_harness(start_platform: StartPlatform) -> Iterator[ContractHarness]:
    """A platform of its own: what is broken here shall not be found elsewhere."""
    with open_harness(start_platform) as harness:
        yield harness


@pytest.mark.xdist_group("without")
@pytest.mark.parametrize(
    ("safeguard", "coordination", "case"),
    [
        pytest.param(*ablation, marks=() if ablation in DEFAULT_ABLATIONS else pytest.mark.sweep)
        for ablation in ABLATIONS
    ],
    ids=[f"{safeguard}-{coordination}-{case.__name__}" for safeguard, coordination, case in ABLATIONS],
)
def test_contract_is_violated_without_the_safeguard(
    safeguard: str, coordination: str, case: ContractCase, ablated_harness: ContractHarness
) -> None:
    services, message = EXPECTED_VIOLATIONS[safeguard]
    ablated_harness.disable_safeguard(safeguard, services)
    try:
        with pytest.raises(ContractViolationError, match=message):
            case(ablated_harness, coordination)
    finally:
        ablated_harness.disable_safeguard("", services)
