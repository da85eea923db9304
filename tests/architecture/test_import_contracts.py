"""Tests that each import-linter contract holds, and that an injected violation breaks that contract and no other."""

import importlib.util
from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise, permutations
from pathlib import Path

import pytest

from tests.architecture.import_injection import (
    CONTRACTS,
    PACKAGES,
    ROOT,
    InjectedImport,
    SourceTreeCopy,
    copy_tree,
    forbidden_imports,
    independent_imports,
    indirect_imports,
    is_external,
    layer_imports,
    layer_modules,
)

SERVICES = sorted(path.parent.name for path in (ROOT / "services").glob("*/__init__.py"))
LIBRARY_LAYERS = (
    "kernel",
    "telemetry",
    "runtime",
    "edge",
    "resilience",
    "messaging",
    "choreography",
    "participant",
    "saga",
)
# Written by hand instead of derived from the contracts, so that weakening a contract fails a test.
FORBIDDEN_IMPORTS: Mapping[str, Sequence[tuple[str, str]]] = {
    "top-level-layers": [
        ("dockyard_contracts.injected", "libs.kernel.injected"),
        ("dockyard.runtime.injected", "order.adapters.injected"),
        ("dockyard.runtime.injected", "dockyard.injected"),
        ("dockyard.injected", "order.adapters.injected"),
        ("order.adapters.injected", "dockyard.injected"),
    ],
    "library-layers": [
        *((f"libs.{lower}.injected", f"libs.{higher}.injected") for lower, higher in pairwise(LIBRARY_LAYERS)),
        ("dockyard.messaging.injected", "dockyard.eventsourcing.injected"),
        ("dockyard.eventsourcing.injected", "dockyard.participant.injected"),
    ],
    "independent-services": [
        (f"services.{importer}.adapters.injected", f"services.{other}.adapters.injected")
        for importer, other in permutations(SERVICES, 2)
    ],
    "service-layers": [
        ("order.domain", "order.adapters.injected"),
        ("order.saga", "order.adapters.injected"),
        ("order.ports", "order.entrypoints.injected"),
        ("order.handlers", "order.adapters.injected"),
        ("order.handlers", "order.entrypoints.injected"),
        ("order.adapters.injected", "order.entrypoints.injected"),
        ("order.entrypoints.injected", "order.adapters.injected"),
        ("order.entrypoints.configured", "order.config"),
    ],
    "pure-cores": [
        *((f"services.{service}.domain", "asyncio") for service in SERVICES),
        ("order.domain", "time"),
        ("order.saga", "random"),
        ("libs.kernel.injected", "uuid"),
        ("libs.kernel.injected", "os"),
        ("dockyard.saga.state_machine", "socket"),
        ("dockyard.saga.definition", "opentelemetry"),
        ("dockyard.participant.barrier", "sqlalchemy"),
    ],
    "handlers-without-io": [
        ("order.handlers", "sqlalchemy"),
        ("order.handlers", "grpc"),
        ("order.handlers", "fastapi"),
        ("order.ports", "redis"),
        ("order.ports", "httpx"),
    ],
}


@pytest.fixture
def tree(tmp_path: Path) -> SourceTreeCopy:
    return copy_tree(tmp_path)


def module_expressions(contract_id: str) -> Iterator[str]:
    """Yield every module name or wildcard pattern that an import-linter contract lists."""
    contract = CONTRACTS[contract_id]
    for field in ("source_modules", "forbidden_modules", "modules", "containers"):
        yield from contract.get(field, [])


def contracts_of_type(type_name: str) -> list[str]:
    return sorted(contract_id for contract_id, contract in CONTRACTS.items() if contract["type"] == type_name)


def assert_breaks_only(tree: SourceTreeCopy, contract_id: str, injected: list[InjectedImport]) -> None:
    """Add forbidden imports to a source copy, and assert that import-linter reports each, under `contract_id` only."""
    assert injected, f"no imports to inject for {contract_id}"
    tree.inject(injected)
    result = tree.lint()
    assert result.broken == {contract_id}, result.report
    unreported = [str(import_) for import_ in injected if not result.reports(import_)]
    assert not unreported, f"{contract_id} does not report {unreported}\n{result.report}"


def test_the_source_tree_satisfies_every_contract(tree: SourceTreeCopy) -> None:
    result = tree.lint()
    assert not result.broken, result.report


@pytest.mark.sweep
@pytest.mark.parametrize("contract_id", contracts_of_type("forbidden"))
def test_a_forbidden_import_breaks_only_its_contract(tree: SourceTreeCopy, contract_id: str) -> None:
    contract = CONTRACTS[contract_id]
    imports = forbidden_imports if contract.get("allow_indirect_imports") else indirect_imports
    assert_breaks_only(tree, contract_id, list(imports(tree, contract)))


@pytest.mark.sweep
@pytest.mark.parametrize("contract_id", contracts_of_type("independence"))
def test_an_import_between_independent_modules_breaks_only_its_contract(tree: SourceTreeCopy, contract_id: str) -> None:
    assert_breaks_only(tree, contract_id, list(independent_imports(tree, CONTRACTS[contract_id])))


@pytest.mark.parametrize("contract_id", contracts_of_type("layers"))
def test_an_import_up_or_across_layers_breaks_only_its_contract(tree: SourceTreeCopy, contract_id: str) -> None:
    injected = list(layer_imports(tree, CONTRACTS[contract_id]))
    # Empty the modules first. Otherwise a lower layer would reach their legitimate imports and break a second contract.
    for module in {name for import_ in injected for name in (import_.importer, import_.imported)}:
        tree.write(module)
    assert_breaks_only(tree, contract_id, injected)


@pytest.mark.parametrize("contract_id", FORBIDDEN_IMPORTS)
def test_each_listed_violation_breaks_only_its_contract(tree: SourceTreeCopy, contract_id: str) -> None:
    assert_breaks_only(tree, contract_id, [InjectedImport(*pair) for pair in FORBIDDEN_IMPORTS[contract_id]])


def test_every_contract_has_a_test_that_breaks_it() -> None:
    assert {*contracts_of_type("forbidden"), *contracts_of_type("independence"), *contracts_of_type("layers")} == set(
        CONTRACTS
    )


def test_a_service_module_without_a_layer_is_reported(tree: SourceTreeCopy) -> None:
    tree.write("payment.helpers")
    assert tree.lint().broken == {"service-layers"}


def test_a_library_without_a_layer_is_reported(tree: SourceTreeCopy) -> None:
    tree.write("libs.common.__init__")
    assert tree.lint().broken == {"library-layers"}


@pytest.mark.parametrize(
    ("contract_id", "allowed"),
    [("network-only-in-edge", "libs.edge"), ("redis-only-in-messaging", "dockyard.messaging")],
)
def test_single_library_contracts_cover_all_other_libraries(
    tree: SourceTreeCopy, contract_id: str, allowed: str
) -> None:
    """Check that the import rules that confine network and Redis access to one library cover all other libraries.

    `libs.kernel` is covered by the stricter `pure-cores` contract, and `dockyard.topology` is only data.
    """
    assert {*CONTRACTS[contract_id]["source_modules"], allowed, "libs.kernel", "dockyard.topology"} == set(
        tree.children("libs")
    )


def test_layer_rules_apply_to_a_new_service(tree: SourceTreeCopy) -> None:
    tree.write("services.returns.__init__")
    tree.write("services.returns.handlers")
    tree.write("services.returns.domain", "import services.returns.handlers\n")
    assert tree.lint().broken == {"service-layers"}


@pytest.mark.parametrize("contract_id", sorted(CONTRACTS))
def test_every_module_a_contract_names_exists(tree: SourceTreeCopy, contract_id: str) -> None:
    for name in module_expressions(contract_id):
        exists = importlib.util.find_spec(name) is not None if is_external(name) else bool(tree.matching(name))
        assert exists, f"{contract_id} names {name}, which matches nothing"


@pytest.mark.parametrize("contract_id", contracts_of_type("layers"))
def test_every_layer_exists_somewhere(tree: SourceTreeCopy, contract_id: str) -> None:
    contract = CONTRACTS[contract_id]
    containers = [module for expression in contract.get("containers", []) for module in tree.matching(expression)]
    for layer in contract["layers"]:
        for name in layer_modules(layer, "*"):
            in_containers = [name.replace("*", container) for container in containers] or [name.removeprefix("*.")]
            assert any(tree.has(module) for module in in_containers), f"{contract_id}: no {name} anywhere"


def test_every_source_file_is_in_a_package() -> None:
    """Check that every source directory has an `__init__.py`, without which import-linter silently ignores it."""
    scripts = {"versions", "alembic_env"}  # Alembic loads these by path
    for package in PACKAGES:
        for source in (ROOT / package).rglob("*.py"):
            if not scripts & set(source.parent.parts):
                assert (source.parent / "__init__.py").is_file(), f"{source.relative_to(ROOT)} is not in a package"
