"""Tests of the generation of subscribers, read models and plain services. generator_checks.py runs such services."""

import runpy
from pathlib import Path

import pytest

from dockyard_cli.check.inspection import inspect_system
from dockyard_cli.deployment.render import MARKER
from dockyard_cli.generator.files import GeneratorError
from dockyard_cli.generator.framework import Framework
from dockyard_cli.generator.project import create_project
from dockyard_cli.generator.service import PLAIN, READ_MODEL, SUBSCRIBER, NewService, add_service
from dockyard_cli.generator.topics import DeclaredTopic, add_member, find_topic
from dockyard_cli.system import System
from tests.cli.generator.generated_files import GIT_URL, check_with_ruff, snapshot
from tests.cli.generator.library import add_library
from tests.support.cli_processes import run_cli


@pytest.fixture
def file(tmp_path: Path) -> Path:
    """Return the `dockyard.toml` of a new project that also has the topic `loans`, and no deployment files."""
    root = tmp_path / "project"
    create_project(root, Framework.parse(GIT_URL), samples=True)
    add_library(root)
    # Generating them would import all services again for each new one.
    for path in [*root.rglob("*")]:
        if path.is_file() and MARKER.encode() in path.read_bytes().partition(b"\n")[0]:
            path.unlink()
    return root / "dockyard.toml"


def declare(directory: Path, arguments: str) -> DeclaredTopic:
    module = directory / "topics.py"
    text = f'NAMES = ["a"]\nOPTIONS = {{}}\nTRIPS = dict(name="é", {arguments})\n'
    module.write_text(text, encoding="utf-8-sig")

    members = {"subscribers": ("a",), "readers": ()}
    return DeclaredTopic("trips", ("trips",), members, True, "topics", "TRIPS", str(module))


def test_new_services_are_wired_and_pass_ruff_whatever_their_names(file: Path) -> None:
    loans = find_topic(System.load(file), "loans", needs_history=True)
    bookings = find_topic(System.load(file), " Bookings", needs_history=False)
    long_name = "{}_name_with_28_characters_xx".format

    add_service(file, NewService("a", READ_MODEL, topic=loans))
    add_service(file, NewService("z", SUBSCRIBER, topic=loans))
    add_service(file, NewService("m", PLAIN))
    check_with_ruff(file.parent)

    add_service(file, NewService(long_name("z"), READ_MODEL, grpc=True, topic=loans))
    add_service(file, NewService(long_name("a"), SUBSCRIBER, grpc=True, topic=bookings))
    add_service(file, NewService(long_name("m"), PLAIN, grpc=True))
    check_with_ruff(file.parent)

    system = System.load(file)
    assert system.services["a"].follows == ("library",)
    assert not system.services["a"].uses_redis
    assert system.services["library"].uses_redis

    inspection = inspect_system(system, {})
    assert inspection.declaration_problems == []
    assert inspection.contracts.topics["loans"].readers == ("a", long_name("z"))
    assert inspection.contracts.topics["bookings"].subscribers == (long_name("a"), "billing")


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("loan", r"choose from bookings \(no history\), loans \(has a history\)"),
        ("bookings", r"has no history: .*`@service.history\(BOOKINGS, of=AGGREGATE\)`"),
    ],
)
def test_a_read_model_needs_a_topic_with_a_history(file: Path, name: str, message: str) -> None:
    before = snapshot(file.parent)
    with pytest.raises(GeneratorError, match=message):
        find_topic(System.load(file), name, needs_history=True)
    assert snapshot(file.parent) == before


def test_a_topic_inside_its_publisher_is_refused(file: Path) -> None:
    services = file.parent / "services"
    (services / "contracts/library.py").rename(services / "library/topics.py")
    main = services / "library/main.py"
    main.write_text(main.read_text().replace("contracts.library", "library.topics"))

    with pytest.raises(GeneratorError, match="cannot import the topic loans"):
        find_topic(System.load(file), "loans", needs_history=False)


@pytest.mark.parametrize(
    ("arguments", "argument", "expected"),
    [
        ("subscribers=[]", "subscribers", ["new"]),
        ("subscribers=[*(NAMES if NAMES else [])]", "subscribers", ["a", "new"]),
        ('subscribers=[\n    "a",  # A comment.\n]', "subscribers", ["a", "new"]),
        ("subscribers=NAMES", "readers", ["new"]),
        ("\n    subscribers=NAMES,\n", "readers", ["new"]),
    ],
)
def test_a_service_is_added_to_a_list(
    tmp_path: Path, arguments: str, argument: str, expected: list[str]
) -> None:
    ((path, text),) = add_member(declare(tmp_path, arguments), argument, "new").items()
    path.write_text(text, encoding="utf-8")

    assert runpy.run_path(str(path))["TRIPS"][argument] == expected


@pytest.mark.parametrize(
    ("arguments", "argument"),
    [
        ("subscribers=NAMES", "subscribers"),
        ('subscribers=[("a")]', "subscribers"),
        ("subscribers=[], **OPTIONS", "readers"),
    ],
)
def test_any_other_argument_is_left_to_the_user(
    tmp_path: Path, arguments: str, argument: str
) -> None:
    with pytest.raises(GeneratorError, match=f'add "new" to the `{argument}` of TRIPS in '):
        add_member(declare(tmp_path, arguments), argument, "new")


def test_a_listed_service_needs_no_edit(tmp_path: Path) -> None:
    assert add_member(declare(tmp_path, "subscribers=NAMES"), "subscribers", "a") == {}


def test_a_service_has_one_role() -> None:
    result = run_cli("new", "service", "mail", "--plain", "--subscriber", "orders")

    assert result.returncode == 2
    assert "combined" in result.stderr
