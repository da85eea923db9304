"""Tests of `dockyard new` that run no generated service. tests/cli/generator/generator_checks.py runs them."""

import io
import re
import shutil
import zipfile
from importlib.metadata import version
from pathlib import Path

import pytest
import yaml

from dockyard_cli.check.inspection import inspect_system
from dockyard_cli.check.snapshot_file import read_snapshot
from dockyard_cli.deployment import apply_changes, find_changes, find_changes_to_add
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.generator.files import GeneratorError
from dockyard_cli.generator.framework import Framework, vendor_framework
from dockyard_cli.generator.project import create_project
from dockyard_cli.generator.saga_step import choose_caller, describe_step
from dockyard_cli.generator.service import COORDINATOR, PARTICIPANT, NewService, add_service
from dockyard_cli.generator.wheel import build_wheel
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.system import SNAPSHOT_FILE_NAME, System, SystemFileError
from tests.cli.generator.generated_files import GIT_URL, check_with_ruff, snapshot
from tests.repository.architecture.source_files import ROOT
from tests.support.cli_processes import error_message, run_cli, run_json
from tests.support.travel_copy import copy_travel

LOYALTY = NewService("loyalty", PARTICIPANT)


@pytest.fixture(scope="module")
def pristine(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("generated") / "My System!"
    assert str(directory / "README.md") in run_json("new", "project", str(directory))["files"]
    return directory


@pytest.fixture
def file(pristine: Path, tmp_path: Path) -> Path:
    """Return the `dockyard.toml` of a new project."""
    return shutil.copytree(pristine, tmp_path / "project") / "dockyard.toml"


def test_a_service_can_be_added_beside_an_embedded_one(file: Path) -> None:
    file.write_text(file.read_text() + "\n[services.desk]\nembedded = true\nport = 8000\n")

    written = add_service(file, LOYALTY)

    assert "loyalty" in System.load(file).services
    assert file.with_name("docker-compose.yml") not in written


def test_project_pins_its_dependencies_and_vendors_the_framework(file: Path) -> None:
    assert System.load(file).name == "my_system"
    wheel = f"vendor/dockyard-{version('dockyard')}-py3-none-any.whl"
    assert (file.parent / "vendor/framework.txt").read_text().endswith(f"\n./{wheel}\n")
    with zipfile.ZipFile(file.parent / wheel) as archive:
        assert archive.read("dockyard/errors.py") == (ROOT / "libs/dockyard/errors.py").read_bytes()
        assert {
            "dockyard_cli/console/templates/page.html",
            "dockyard_cli/console/static/console.js",
        } < {*archive.namelist()}
    text = (file.parent / "vendor/dev.txt").read_text()
    pins = dict(re.findall(r"^([\w.-]+)==(\S+).* \\\n +--hash=sha256:", text, re.MULTILINE))
    # A direct dependency, an indirect one, one of a dependency's extra, and one of each of the framework's extras.
    assert all(
        pins[name] == version(name)
        for name in ("fastapi", "anyio", "greenlet", "pytest", "python-multipart")
    )
    assert not pins.keys() & {"dockyard", "hypothesis"}


@pytest.mark.parametrize(("name", "count"), [("Makefile", 3), ("Dockerfile", 2)])
def test_project_downloads_no_package_without_a_hash(pristine: Path, name: str, count: int) -> None:
    installs = re.findall(r"(?:pip|PIP\)) install .*", (pristine / name).read_text())
    (framework,) = [command for command in installs if "--require-hashes" not in command]
    assert len(installs) == count and "--no-deps -r vendor/framework.txt" in framework


def test_an_empty_project_has_no_samples_and_gets_its_deployment_files_with_its_first_service(
    tmp_path: Path,
) -> None:
    create_project(tmp_path / "project", Framework.parse(GIT_URL), samples=False)
    file = tmp_path / "project/dockyard.toml"
    texts = [path.read_text() for path in file.parent.rglob("*") if path.is_file()]
    assert not re.search("booking|rooms|billing", "".join(texts), re.IGNORECASE)
    system = System.load(file)
    assert find_changes(system) == {}
    assert inspect_system(system, {}).contracts == read_snapshot(file.with_name(SNAPSHOT_FILE_NAME))
    with pytest.raises(SystemFileError, match="run `dockyard new service NAME`"):
        PlatformOptions(system=system)

    assert file.with_name("docker-compose.yml") in add_service(file, LOYALTY)
    assert file.read_text().endswith("\n\n[services.loyalty]\n")
    assert not file.with_name("k8s").exists()


@pytest.mark.parametrize("samples", [True, False])
def test_a_new_service_gets_the_deployment_files_that_were_requested(
    tmp_path: Path, samples: bool
) -> None:
    create_project(tmp_path, Framework.parse(GIT_URL), samples=samples)
    file = tmp_path / "dockyard.toml"
    assert not file.with_name("k8s").exists()
    changed = apply_changes(find_changes_to_add(file, ["kubernetes"]))
    assert (
        tmp_path / "deploy/gateway/envoy.yaml" not in changed
    )  # `create_project` does not import the samples.

    assert tmp_path / "k8s/base/loyalty.yaml" in add_service(file, LOYALTY)

    assert (tmp_path / "k8s/overlays/dev/kustomization.yaml").exists() and not (
        tmp_path / "k8s/chart"
    ).exists()
    assert find_changes(System.load(file)) == {}


def test_no_workflow_keeps_the_token_of_its_checkout(pristine: Path) -> None:
    for path in (*pristine.glob(".github/workflows/*"), *ROOT.glob(".github/workflows/*")):
        steps = [
            step
            for job in yaml.safe_load(path.read_text())["jobs"].values()
            for step in job.get("steps", ())
        ]
        checkouts = [step for step in steps if step.get("uses", "").startswith("actions/checkout")]
        assert {step.get("with", {}).get("persist-credentials") for step in checkouts} == {False}, (
            path
        )


@pytest.mark.sweep
def test_project_has_the_snapshot_of_its_contracts(file: Path, pristine: Path) -> None:
    """After a change to the templates, copy the accepted snapshot of a new project to the snapshot's template."""
    result = run_json("check", "--accept", "--no-database", DOCKYARD_SYSTEM=str(file))
    assert Path(result["snapshot"]).read_text() == (pristine / SNAPSHOT_FILE_NAME).read_text()


def test_generated_code_passes_ruff_whatever_its_name(file: Path) -> None:
    for letter, role in (("a", PARTICIPANT), ("z", COORDINATOR)):
        add_service(file, NewService(letter, role, grpc=True))
    for letter, role in (("z", PARTICIPANT), ("a", COORDINATOR)):
        add_service(file, NewService(f"{letter}_name_with_28_characters_xx", role, grpc=True))
    check_with_ruff(file.parent)
    # A service that is added to the shop must also follow this repository's rules.
    shutil.copy(ROOT / "pyproject.toml", file.parent)
    (file.parent / "libs").symlink_to(ROOT / "libs")
    check_with_ruff(file.parent)


def test_file_with_a_byte_order_mark_and_commas_can_be_extended(tmp_path: Path) -> None:
    file = tmp_path / "dockyard.toml"
    text = '\ufeffdeploy.extras = "tls"\n[services.one]\npeers = "two"\n[services.two]\n'
    (tmp_path / "Dockerfile").touch()

    file.write_text(text, newline="\r\n")
    run_json("new", "service", "loyalty", "--called-by", "One", DOCKYARD_SYSTEM=str(file))
    assert System.load(file).services["one"].peers == ("two", "loyalty")

    file.write_text(text, newline="\r\n")
    apply_changes(find_changes_to_add(file, ["helm"]))
    assert System.load(file).deploy.extras == ("tls", "helm")


@pytest.mark.parametrize(
    "ports", [("", ""), ("port = 8300\n", "port = 8301\n"), ("", "port = 8201\n")]
)
def test_new_entry_keeps_comments_and_ports(tmp_path: Path, ports: tuple[str, str]) -> None:
    file = tmp_path / "dockyard.toml"
    text = '# First.\n[services.one]\n{}peers = ["two"]  # Second.\n\n[services.two]\n{}'.format(
        *ports
    )
    file.write_text(text)
    before = System.load(file).services
    result = run_json("new", "service", "loyalty", DOCKYARD_SYSTEM=str(file))
    assert (result["called_by"], result["step"]["import_line"]) == (
        "one",
        "from contracts import loyalty",
    )
    assert file.read_text().startswith(
        text.replace('["two"]', '["two", "loyalty"]') + "\n[services.loyalty]\n"
    )
    after = System.load(file).services
    assert all(after[name].ports == service.ports for name, service in before.items())
    assert (tmp_path / "contracts/__init__.py").exists()


@pytest.mark.parametrize(
    ("name", "problem"),
    [
        *((name, "must start with a-z") for name in ("", "Big", "a-b", "1a", "a_", "a__b", "../a")),
        ("a" * 29, "has more than 28 characters"),
        ("bookings", "already used in dockyard.toml"),
        ("invariants", "already used by"),
        *((name, "is reserved") for name in ("redis", "contracts", "run")),
        *((name, "keyword or a built-in") for name in ("class", "list")),
        ("email", "standard library"),
        ("fastapi", "installed package"),
    ],
)
def test_unusable_name_is_rejected(pristine: Path, name: str, problem: str) -> None:
    with pytest.raises(GeneratorError, match=problem):
        add_service(pristine / "dockyard.toml", NewService(name, PARTICIPANT))


def test_existing_file_is_never_replaced(file: Path, tmp_path: Path) -> None:
    (file.parent / "tests/test_loyalty.py").write_text("mine")
    (tmp_path / "other").mkdir()
    (tmp_path / "other/.gitignore").write_text("mine")
    before = snapshot(tmp_path)
    with pytest.raises(GeneratorError, match=r"test_loyalty\.py already exists"):
        add_service(file, LOYALTY)
    with pytest.raises(GeneratorError, match="gitignore already exists"):
        create_project(tmp_path / "other", Framework.vendored())
    with pytest.raises(GeneratorError, match="not an empty directory"):
        create_project(file.parent, Framework.vendored())
    assert snapshot(tmp_path) == before


def test_failed_write_leaves_nothing_behind(file: Path) -> None:
    (file.parent / "proto").write_text("a file where a directory is needed")
    before = snapshot(file.parent)
    with pytest.raises(HostEnvironmentError, match="cannot be written"):
        add_service(file, NewService("loyalty", PARTICIPANT, grpc=True), "bookings")
    assert snapshot(file.parent) == before


def test_caller_must_be_unambiguous(file: Path) -> None:
    add_service(file, NewService("rentals", COORDINATOR))
    assert choose_caller(System.load(file), "") == "bookings"
    add_service(file, LOYALTY, "rentals")
    with pytest.raises(GeneratorError, match="one of bookings, rentals with --called-by"):
        choose_caller(System.load(file), "")
    with pytest.raises(GeneratorError, match="unknown service nothing"):
        choose_caller(System.load(file), "nothing")


def test_the_advice_names_a_cancellation_and_a_choreography_that_may_need_the_step(
    file: Path,
) -> None:
    package = file.parent / "services/bookings"
    assert describe_step(System.load(file), "loyalty", "bookings").cancellations == []

    (package / "cancellation.py").write_text(
        'CANCEL = Saga("cancel", input=Nothing)\nCANCEL.undo(rooms.RESERVE)\n'
    )
    (package / "flow.py").write_text(
        'FLOW = Choreography("flow", starter="bookings", steps=[rooms.RESERVE])\n'
    )
    edit = describe_step(System.load(file), "loyalty", "bookings")

    assert (edit.saga, edit.cancellations) == ("BOOKING", [str(package / "cancellation.py")])
    assert edit.choreographies == [str(package / "flow.py")]


def test_a_participant_of_the_shop_names_its_files_as_its_neighbours_do() -> None:
    services = ROOT / "services"
    files = LOYALTY.render(System.load(ROOT / "dockyard.toml"), services)

    own = [
        path.relative_to(services / "loyalty") for path in files if path.is_relative_to(services)
    ]
    assert [path for path in own if not (services / "inventory" / path).is_file()] == []


def test_contracts_module_gets_advice_that_works(tmp_path: Path) -> None:
    travel = copy_travel(tmp_path)
    environ = {"DOCKYARD_SYSTEM": str(travel / "dockyard.toml")}
    assert "contracts/__init__.py" in error_message(run_cli("new", "service", "cars", **environ), 2)
    (travel / "contracts").mkdir()
    (travel / "contracts.py").rename(travel / "contracts/__init__.py")
    step = run_json("new", "service", "cars", **environ)["step"]
    assert (step["file"], step["saga"]) == (
        str(travel / "trips/business_saga.py"),
        "business_booking",
    )


def test_project_can_install_the_framework_from_elsewhere_and_vendor_it_later(
    tmp_path: Path, pristine: Path
) -> None:
    assert (
        Framework.parse(str(ROOT / "libs")).requirement == f"dockyard @ {(ROOT / 'libs').as_uri()}"
    )
    create_project(tmp_path, Framework.parse(GIT_URL))
    assert f"\ndockyard @ {GIT_URL}\n" in (tmp_path / "vendor/framework.txt").read_text()
    assert not [*tmp_path.glob("vendor/*.whl")]
    (tmp_path / "vendor/dockyard-0.0.1-py3-none-any.whl").touch()
    upgrade = vendor_framework(tmp_path)
    assert [*tmp_path.glob("vendor/*.whl")] == [Path(upgrade.wheel)]
    assert (tmp_path / "vendor/framework.txt").read_text() == (
        pristine / "vendor/framework.txt"
    ).read_text()


@pytest.mark.parametrize(
    "location",
    [
        "dockyard",
        str(ROOT),
        "git+https://git.example/dockyard.git",
        "git+https://token@git.example/dockyard.git#subdirectory=libs",
    ],
)
def test_framework_is_never_a_bare_name_the_root_or_a_url_with_credentials(location: str) -> None:
    with pytest.raises(GeneratorError):
        Framework.parse(location)


def test_vendor_refuses_a_system_that_was_not_generated(tmp_path: Path) -> None:
    with pytest.raises(GeneratorError, match="does not install the framework"):
        vendor_framework(tmp_path)
    assert snapshot(tmp_path) == {}


def test_a_hidden_file_beside_the_framework_stays_out_of_its_wheel(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("clock.py", ".env", ".cache/token", "templates/.gitignore.jinja"):
        (tmp_path / "dockyard" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "dockyard" / name).touch()
    monkeypatch.setattr("dockyard.__path__", [str(tmp_path / "dockyard")])

    with zipfile.ZipFile(io.BytesIO(build_wheel())) as wheel:
        names = [name for name in wheel.namelist() if name.startswith("dockyard/")]

    assert names == ["dockyard/clock.py", "dockyard/templates/.gitignore.jinja"]


def test_a_project_is_not_written_through_a_broken_link(tmp_path: Path) -> None:
    (tmp_path / "project").mkdir()
    (tmp_path / "project/.gitignore").symlink_to(tmp_path / "outside")

    with pytest.raises(GeneratorError, match=r"gitignore already exists: .* another directory"):
        create_project(tmp_path / "project", Framework.parse(GIT_URL))
    assert not (tmp_path / "outside").exists()
