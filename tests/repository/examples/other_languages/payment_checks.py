"""Tests of a saga whose step calls an unmodified gRPC service in Node.

They need npm, so the stage `other-languages` runs this file and CI does not.
"""

from collections.abc import Iterator
from pathlib import Path

import pytest

from dockyard.testing.running_system import RunningSystem
from dockyard_cli.system import HOST
from tests.repository.examples.other_languages.node_service import NodeService
from tests.repository.examples.other_languages.sagas import OUTCOMES, SystemFactory, run_to_end


@pytest.fixture(scope="module")
def payments(installed_example: Path) -> Iterator[NodeService]:
    with NodeService(installed_example / "payments", {}) as node:
        yield node


@pytest.fixture(scope="module")
def system(start_system: SystemFactory, payments: NodeService) -> Iterator[RunningSystem]:
    with start_system("tickets", peers={"payments": f"grpc://{HOST}:{payments.port}"}) as system:
        yield system


@pytest.mark.parametrize(("show", "card_token", "state", "movements"), OUTCOMES)
def test_a_card_is_charged_only_for_a_ticket(
    system: RunningSystem,
    payments: NodeService,
    show: str,
    card_token: str,
    state: str,
    movements: list[str],
) -> None:
    earlier = payments.log.read_text().splitlines()
    purchase = {"show": show, "card_token": card_token}

    assert run_to_end(system.http("tickets"), "/tickets", purchase) == state
    system.audit()
    assert payments.log.read_text().splitlines() == earlier + movements
