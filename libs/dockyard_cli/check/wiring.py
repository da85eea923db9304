"""The checks that sagas call services which exist, and that an erasure reaches every service that has one."""

from collections.abc import Iterator

from dockyard.personal_data import ERASE_ACTION_NAME
from dockyard.saga.definition import EXTERNAL, LOCAL, WAIT
from dockyard_cli.check.contracts import SystemContracts
from dockyard_cli.check.findings import CheckFinding
from dockyard_cli.system import System


def find_unknown_participants(system: System, contracts: SystemContracts) -> Iterator[CheckFinding]:
    """Yield a finding for each participant whose address a coordinator would lack at startup."""
    for name, service in contracts.services.items():
        known = {name, *system.grpc_peers(name), *system.services[name].external_peers}
        for saga_name, saga in service.sagas.items():
            called = {step["participant"] for step in saga.steps} - {LOCAL, EXTERNAL, WAIT}
            for participant in sorted(called - known):
                yield CheckFinding(
                    f"{name}: saga {saga_name}",
                    f"it calls {participant}, which is not a peer of {name}",
                    f"correct the name, or add it to the `peers` or `external_peers` of {name} in dockyard.toml",
                )


def find_uncalled_erasures(contracts: SystemContracts) -> Iterator[CheckFinding]:
    """Yield a finding for each service that the system's erasures leave out. A system without any has none."""
    steps = [step for service in contracts.services.values() for saga in service.sagas.values() for step in saga.steps]
    called = {step["participant"] for step in steps if step["action"] == ERASE_ACTION_NAME}
    for name, service in contracts.services.items():
        if called and name not in called and ERASE_ACTION_NAME in service.actions:
            yield CheckFinding(
                f"{name}: erasure",
                "no saga calls it, so an erasure completes while this service keeps the data",
                f'add a step with `erase_action("{name}")` to the saga that erases',
            )
