"""Ablation tests: disabling a safeguard, such as the inbox, breaks a checkout guarantee, so it is needed."""

from collections.abc import Iterator

import pytest

from shop.service_names import MESSAGING_SERVICES, PARTICIPANTS
from tests.framework.guarantees.checkout.contract import contract_cases
from tests.framework.guarantees.checkout.contract.contract_cases import ContractCase
from tests.framework.guarantees.checkout.harness import (
    ContractViolationError,
    CoordinationHarness,
    open_harness,
)
from tests.support.platform_factory import PlatformFactory

# For each safeguard: the services in which it is disabled, and a fragment of the expected violation message.
EXPECTED_VIOLATIONS = {
    "barrier": (PARTICIPANTS, "applied an action after its compensation"),
    "inbox": (MESSAGING_SERVICES, "because of a duplicate message"),
    "decision-log": (("order",), "G3 stock-not-deducted"),
}
# The safeguard to disable, the coordination mode, and the contract case that must then fail.
ABLATIONS: list[tuple[str, str, ContractCase]] = [
    # These run first, because the barrier cases can leave rows locked by an orphaned prepared transaction.
    ("inbox", "choreographed", contract_cases.late_messages),
    ("inbox", "choreographed", contract_cases.duplicate_messages),
    ("barrier", "orchestrated", contract_cases.undo_before_do),
    ("barrier", "tcc", contract_cases.undo_before_do),
    ("barrier", "twophase", contract_cases.undo_before_do),
    ("decision-log", "tcc", contract_cases.hold_expires),
    ("decision-log", "twophase", contract_cases.hold_expires),
]

# CI runs only the first case of each safeguard. The stage `sweep` runs the others.
SAMPLE_ABLATIONS = {ablation[0]: ablation for ablation in reversed(ABLATIONS)}.values()


@pytest.fixture(scope="module")
def ablated_harness(start_platform: PlatformFactory) -> Iterator[CoordinationHarness]:
    """Provide a harness on a separate platform, so that data corrupted by disabled safeguards affects no other test."""
    with open_harness(start_platform) as harness:
        yield harness


@pytest.mark.xdist_group("ablation")
@pytest.mark.parametrize(
    ("safeguard", "coordination", "case"),
    [
        pytest.param(*ablation, marks=() if ablation in SAMPLE_ABLATIONS else pytest.mark.sweep)
        for ablation in ABLATIONS
    ],
    ids=[
        f"{safeguard}-{coordination}-{case.__name__}" for safeguard, coordination, case in ABLATIONS
    ],
)
def test_contract_is_violated_without_the_safeguard(
    safeguard: str, coordination: str, case: ContractCase, ablated_harness: CoordinationHarness
) -> None:
    services, message = EXPECTED_VIOLATIONS[safeguard]
    ablated_harness.disable_safeguard(safeguard, services)
    try:
        with pytest.raises(ContractViolationError, match=message):
            case(ablated_harness, coordination)
    finally:
        ablated_harness.disable_safeguard("", services)
