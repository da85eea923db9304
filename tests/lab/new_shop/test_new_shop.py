"""Tests of the files that `dockyard new shop` writes. The stage `template` installs and runs the project."""

import ast
import json
import re
import subprocess
import sys
from collections.abc import Iterator, Sequence
from itertools import product
from pathlib import Path

import pytest
import yaml

from dockyard_cli import System
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.generator.files import GeneratorError
from lab.new_shop import project as generator
from lab.new_shop.names import MAX_LENGTH, apply_name, check_shop_name
from lab.new_shop.parts import PARTS, select_parts
from lab.new_shop.sources import edit, find_sources
from tests.repository.architecture.source_files import ROOT
from tests.repository.template.guides import (
    FIELD_GUIDE,
    PARTICIPANT_GUIDE,
    TEMPLATE_GUIDE,
    Step,
    read_steps,
)
from tests.repository.template.new_shop import LARGEST, SMALLEST

# It is as long as a name may be, has another form as a DNS label, and changes the order of the imports.
NAME = "antique_bike_rentals"
LABEL = "antique-bike-rentals"

LINK = re.compile(r"\]\((?!https?:)(?P<path>[^)#]*)(?:#(?P<anchor>[^)]*))?\)")
PATH = re.compile(
    r"(?<![\w./-])(?:deploy|docs|examples|k8s|lab|libs|proto|requirements|services|tests)/[\w./*-]*"
)
# The reader creates or may lack these, and SERVICE stands for a name.
CREATED_LATER = re.compile(r"packing|insights|[/_]mail|/secrets|SERVICE")
# "The shop" in a sentence.
SHOP_IN_PROSE = re.compile(
    r"\b(?:[Tt]he|[Aa]|whole|complete|running|Dockyard's|new)\s+shop\b(?![./_]\w)|the-shop\.md|[Ss]hopping"
)
# What `dockyard` means in a deployment file, if it is not the old name of the deployment.
FRAMEWORK_NAMES = re.compile(
    r"""
    dockyard[_./]\w | (?<!-n[ ])dockyard[ ](?!k8s|-n)[a-z-]{2,} | `dockyard`(?![ ]\(all) | Dockyard(?!:)
    | job=\\?"dockyard | job_name:[ ]dockyard | replacement:[ ]dockyard | dockyard=\w | [{"]dockyard"?:[ ]
    | (?i:audience)"?[:=][ ]?"?dockyard | dockyard-audience | key:[ ]dockyard
    | \{name:[ ]dockyard(-tools)?,[ ]newName | image:[ ]dockyard(-tools)?$  # Kustomize replaces these.
    | \[dockyard\b | dockyard\] | ^[ ]{2}dockyard:$ | /etc/dockyard
    """,
    re.VERBOSE | re.MULTILINE,
)


def run(*command: str | Path, cwd: Path = ROOT) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False)


def dockyard(*arguments: str | Path, cwd: Path = ROOT) -> subprocess.CompletedProcess[str]:
    return run(sys.executable, "-B", "-P", "-m", "dockyard_cli", *arguments, cwd=cwd)


def generate(root: Path, *options: str) -> Path:
    assert len(NAME) == MAX_LENGTH

    with pytest.MonkeyPatch.context() as patch:
        # The project's own commands must not act on this system.
        patch.setenv("DOCKYARD_SYSTEM", str(ROOT / "dockyard.toml"))
        result = dockyard("new", "shop", root, "--name", NAME, *options, "--json")

    assert result.returncode == 0, result.stdout + result.stderr
    output = json.loads(result.stdout)
    assert (output["directory"], output["name"]) == (str(root), NAME)
    assert sorted(output["files"]) == sorted(
        str(path) for path in root.rglob("*") if path.is_file()
    )
    return root


@pytest.fixture(scope="module")
def largest(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return generate(tmp_path_factory.mktemp("new-shop").resolve() / "another-name", *LARGEST)


@pytest.fixture(scope="module")
def smallest(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return generate(tmp_path_factory.mktemp("new-shop").resolve() / "another-name", *SMALLEST)


@pytest.fixture(params=["largest", "smallest"])
def project(request: pytest.FixtureRequest) -> Path:
    return request.getfixturevalue(request.param)


def read_texts(project: Path, *directories: str) -> Iterator[tuple[Path, str]]:
    for path in sorted(project.rglob("*")):
        top = path.relative_to(project).parts[0]
        if path.is_file() and top != "vendor" and top in (directories or [top]):
            yield path, path.read_text()


def find_lines(texts: Iterator[tuple[Path, str]], word: str, allowed: re.Pattern[str]) -> list[str]:
    """Return the lines that have a word outside its allowed uses."""
    return [
        f"{path}: {line.strip()}"
        for path, text in texts
        for line in allowed.sub("", text).splitlines()
        if re.search(word, line)
    ]


def test_the_project_has_the_shop_and_neither_the_lab_nor_the_framework(largest: Path) -> None:
    packages = {path.name for path in (largest / "services").iterdir() if path.is_dir()}
    assert packages == {*System.find(ROOT).services, NAME, f"{NAME}_cli"}
    assert [path.name for path in (largest / "proto").iterdir()] == [NAME]
    assert not (largest / "lab").exists()
    assert len([*largest.glob("vendor/dockyard-*.whl")]) == 1

    own_tests = {path.relative_to(ROOT / "tests/shop") for path in ROOT.glob("tests/shop/**/*.py")}
    assert own_tests
    assert all((largest / "tests" / path).is_file() for path in own_tests)


def test_the_smallest_project_has_no_optional_part(smallest: Path) -> None:
    assert [*System.find(smallest).services] == ["psp", "inventory", "payment", "shipping", "order"]

    words = "cart|storefront|reports/|cassandra|kafka|choreograph|tcc|two_phase|naive"
    paths = [path.relative_to(smallest).as_posix() for path in smallest.rglob("*")]
    assert [path for path in paths if re.search(words, path)] == []
    assert not re.search("kafka|scylla|geomet", (smallest / "requirements.txt").read_text())


def test_every_choice_of_parts_gives_valid_python() -> None:
    edited = {path for part in PARTS.values() for path in part.edits}
    for path in edited - {"README.md"}:
        names = [name for name, part in PARTS.items() if path in part.edits]
        for choices in product(*(((), (name,)) for name in names)):
            parts = PARTS.keys() - {name for choice in choices for name in choice}
            text = edit((ROOT / path).read_text(), path, parts)
            if path.endswith(".py"):
                ast.parse(text, path)


def test_a_copy_lacks_four_parts_by_default() -> None:
    assert PARTS.keys() - select_parts() == {"twophase", "naive", "kafka", "cassandra"}


@pytest.mark.parametrize(
    ("added", "removed", "problem"),
    [
        ([], ["cart"], "storefront needs cart"),
        (["cassandra"], ["cart", "storefront"], "cassandra needs cart"),
        (["2pc"], [], "choose from .*twophase"),
        (["kafka"], ["kafka"], "in both"),
    ],
)
def test_parts_that_cannot_work_are_refused(
    added: list[str], removed: list[str], problem: str
) -> None:
    with pytest.raises(GeneratorError, match=problem):
        select_parts(added, removed)


def test_the_project_has_under_30000_lines_of_python(largest: Path) -> None:
    assert sum(path.read_text().count("\n") for path in largest.rglob("*.py")) < 30_000


def test_the_project_has_the_shops_commands_but_cannot_copy_itself(largest: Path) -> None:
    assert dockyard("order", "--help", cwd=largest).returncode == 0
    assert "a command of Dockyard's shop" in dockyard("new", "shop", "--help", cwd=largest).stderr


@pytest.mark.parametrize("command", [("format", "--check"), ("check",)], ids=["format", "lint"])
def test_the_code_passes_ruff(project: Path, command: Sequence[str]) -> None:
    result = run(sys.executable, "-m", "ruff", *command, "--no-cache", ".", cwd=project)
    assert result.returncode == 0, result.stdout


def test_the_shops_name_remains_only_in_sentences(project: Path) -> None:
    assert find_lines(read_texts(project), r"(?<![a-z])shop|bakery", SHOP_IN_PROSE) == []
    assert [path for path in project.rglob("*shop*") if path.stem != "shopping"] == []


def test_the_deployments_name_remains_only_for_the_framework(project: Path) -> None:
    texts = read_texts(project, "deploy", "k8s", "docker-compose.yml", "dockyard.toml")
    assert find_lines(texts, "[Dd]ockyard", FRAMEWORK_NAMES) == []


def test_the_stubs_are_compiled_for_the_new_package(largest: Path) -> None:
    code = f"from {NAME}.order.v1 import order_pb2; print(order_pb2.PlaceOrderRequest.DESCRIPTOR.full_name)"
    result = run(sys.executable, "-B", "-c", code, cwd=largest / "services")
    assert result.stdout == f"{NAME}.order.v1.PlaceOrderRequest\n", result.stderr


def test_the_snapshot_has_the_shops_contracts_under_the_new_name(largest: Path) -> None:
    accepted = (ROOT / "proto/dockyard-contracts.json").read_text()
    snapshot = (largest / "dockyard-contracts.json").read_text()
    assert json.loads(snapshot) == json.loads(accepted.replace('"shop.', f'"{NAME}.'))


def test_the_namespace_and_the_allowed_hosts_agree(project: Path) -> None:
    overlays = [*project.glob("k8s/overlays/*/kustomization.yaml")]
    assert {yaml.safe_load(path.read_text())["namespace"] for path in overlays} == {LABEL}

    namespace = yaml.safe_load((project / "k8s/base/namespace.yaml").read_text())
    assert namespace["metadata"]["name"] == LABEL
    assert f"*.{LABEL}.svc," in (project / "k8s/base/kustomization.yaml").read_text()


def test_every_deployment_runs_the_images_that_are_built(project: Path) -> None:
    built = run("env", "DOCKER=true", "make", "--silent", "images", cwd=project).stdout.split()
    assert built == [f"{LABEL}:local", f"{LABEL}-tools:local"]

    overlay = yaml.safe_load((project / "k8s/overlays/dev/kustomization.yaml").read_text())
    assert [f"{image['newName']}:{image['newTag']}" for image in overlay["images"]] == built

    chart = yaml.safe_load((project / "k8s/chart/values.yaml").read_text())
    assert chart["image"]["repository"] == LABEL

    compose = yaml.safe_load((project / "docker-compose.yml").read_text())
    assert compose["name"] == LABEL
    assert compose["services"]["order"]["image"].startswith(f"${{DOCKYARD_IMAGE:-{LABEL}}}:")
    assert (project / compose["x-build"]["dockerfile"]).is_file()


def test_dashboards_and_alerts_use_only_rules_that_are_recorded(project: Path) -> None:
    text = "".join(text for _, text in read_texts(project / "deploy", "observability"))
    recorded = set(re.findall(r"record: (\S+)", text))

    assert recorded
    assert set(re.findall(rf"{NAME}:[\w:]+", text)) == recorded


def test_the_frameworks_names_in_the_deployment_are_kept(project: Path) -> None:
    assert "`dockyard=callers`" in (project / "k8s/README.md").read_text()
    assert find_lines(read_texts(project), rf"{LABEL}[=/]|{NAME}_orders", re.compile("^$")) == []


def test_every_link_leads_to_a_file_of_the_project(project: Path) -> None:
    broken = []
    for page in project.rglob("*.md"):
        for link in LINK.finditer(page.read_text()):
            target = (page.parent / link["path"]).resolve() if link["path"] else page
            is_found = target.is_relative_to(project) and target.exists()
            if not is_found or (link["anchor"] and link["anchor"] not in list_anchors(target)):
                broken.append(f"{page}: {link[0]}")

    assert broken == []


def list_anchors(page: Path) -> list[str]:
    headings = re.findall(r"^#+ (.*)", page.read_text(), re.MULTILINE)
    return [re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings]


def test_no_text_names_a_file_that_the_project_lacks(project: Path) -> None:
    missing = [
        f"{path}: {mention}"
        for path, text in read_texts(project)
        for mention in PATH.findall(text)
        if not CREATED_LATER.search(mention) and not any(project.glob(mention.rstrip("./")))
    ]
    assert missing == []


def test_no_text_names_a_command_or_a_decision_record_that_the_project_lacks(project: Path) -> None:
    targets = re.findall(r"^([a-z]+):", (project / "Makefile").read_text(), re.MULTILINE)
    other_target = rf"(`|^)make (?!({'|'.join(targets)})(?![\w-]))[a-z]"
    lacking = rf"{other_target}|dockyard (demo|tour|drill|bench|compare)|\bADR \d"

    assert find_lines(read_texts(project), lacking, re.compile("^$")) == []


def test_the_template_guide_names_files_of_the_project_or_the_repository(largest: Path) -> None:
    mentions = PATH.findall(TEMPLATE_GUIDE.read_text().replace("bakery", NAME))
    assert mentions
    assert [
        path for path in mentions if not ((largest / path).exists() or (ROOT / path).exists())
    ] == []


def test_the_requirements_are_pinned_with_hashes_and_name_no_registry(project: Path) -> None:
    wanted = re.findall(r"^[\w-]+", (project / "requirements.in").read_text(), re.MULTILINE)
    text = (project / "requirements.txt").read_text()
    pins = text + (project / "vendor/runtime.txt").read_text()
    hashed = re.findall(r"^([\w-]+)==.*\\\n +--hash=sha256:", pins, re.MULTILINE)

    assert "iso4217" in wanted
    assert set(wanted) <= set(hashed)
    assert "://" not in text


@pytest.mark.parametrize("sequence", ["field", "participant", "all"])
def test_the_edits_of_the_guides_apply(project: Path, sequence: str) -> None:
    field = read_steps(project / FIELD_GUIDE)
    participant = read_steps(project / PARTICIPANT_GUIDE)
    without_field = [step for step in participant if step.section != "Give it a field of the order"]
    sequences = {"field": field, "participant": without_field, "all": [*field, *participant]}

    texts: dict[str, str] = {}
    for step in sequences[sequence]:
        if step.language != "sh" and not step.path.startswith("services/packing/"):
            file = project / step.path
            old = texts.get(step.path) or (file.read_text() if file.exists() else "")
            texts[step.path] = step.edit(old)

    assert texts
    for path, text in texts.items():
        if path.endswith(".py"):
            ast.parse(text, path)


@pytest.mark.parametrize("text", ["\nb\n", "\na\nb\na\n"])
def test_an_edit_needs_exactly_one_place(text: str) -> None:
    with pytest.raises(AssertionError, match="has these lines"):
        Step("", "diff", "# file\n a\n+c\n").edit(text)


def test_git_keeps_the_line_endings_on_windows(largest: Path, tmp_path: Path) -> None:
    run("git", "init", tmp_path)
    for root in (ROOT, largest):
        options = (f"--git-dir={tmp_path}/.git", f"--work-tree={root}")
        result = run("git", *options, "check-attr", "eol", "deploy/images", cwd=root)
        assert result.stdout == "deploy/images: eol: lf\n"


@pytest.mark.parametrize(
    ("name", "problem"),
    [
        ("", "must start with a-z"),
        ("Bakery", "must start with a-z"),
        ("bike-rental", "single underscores"),
        ("bakery_", "single underscores"),
        ("1bakery", "must start with a-z"),
        ("a" * 21, "more than 20 characters"),
        ("class", "keyword"),
        ("order", "already used"),
        ("dockyard", "already used"),
        ("tests", "reserved"),
        ("postgres", "reserved"),
        ("email", "standard library"),
        ("fastapi", "installed package"),
        ("cassandra", "installed package"),
        ("confluent_kafka", "installed package"),
        ("message", "protobuf"),
        ("kernel", "protobuf"),
        ("no", "YAML"),
        ("pg", "PostgreSQL"),
        ("kube_system", "Kubernetes"),
        ("dockyard_tools", "image"),
    ],
)
def test_a_name_that_cannot_work_is_refused(name: str, problem: str, tmp_path: Path) -> None:
    with pytest.raises(GeneratorError, match=problem):
        generator.create_shop(tmp_path / "project", name, PARTS)
    assert [*tmp_path.iterdir()] == []


@pytest.mark.parametrize("name", ["shop", "bakery", "pet_shop", "b2b"])
def test_an_ordinary_name_is_accepted(name: str) -> None:
    check_shop_name(name, System.find(ROOT))


def test_a_name_that_contains_the_old_one_is_applied_once() -> None:
    text = "name: shop\nhost: shop-rw\nnamespace: dockyard\ntopic: shop.orders\n"
    expected = "name: pet-shop\nhost: pet-shop-rw\nnamespace: pet-shop\ntopic: pet_shop.orders\n"
    assert apply_name(text, Path("values.yaml"), "pet_shop") == expected


def test_a_directory_that_is_not_empty_is_a_usage_error(tmp_path: Path) -> None:
    (tmp_path / "notes.txt").write_text("mine")

    result = dockyard("new", "shop", tmp_path, "--name", "bakery", "--json")

    assert result.returncode == 2
    assert "is not an empty directory" in json.loads(result.stderr)["error"]["detail"]
    assert [path.name for path in tmp_path.iterdir()] == ["notes.txt"]


def test_nothing_is_written_if_a_tool_fails(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # The protobuf compiler is the first tool. Its interpreter fails, after the shop has been copied.
    monkeypatch.setenv("PYTHONHOME", str(tmp_path))

    with pytest.raises(HostEnvironmentError, match="protoc failed"):
        generator.create_shop(tmp_path / "project", "bakery", PARTS)
    assert [*tmp_path.iterdir()] == []


def test_the_secrets_in_a_checkout_are_not_copied(tmp_path: Path) -> None:
    overlay = Path("k8s/overlays/dev/kustomization.yaml")
    for path in (
        overlay,
        "k8s/overlays/dev/secrets/tools/target.json",
        "services/order/.env",
        "services/order/.venv/settings.py",
    ):
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text("text")
    (tmp_path / "services/order/.#domain.py").symlink_to("an editor's lock")

    assert [*find_sources(tmp_path, PARTS)] == [overlay]


def test_a_project_cannot_be_among_the_files_that_the_next_one_copies(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "dockyard.toml").write_text((ROOT / "dockyard.toml").read_text())
    monkeypatch.setattr(generator, "REPOSITORY", tmp_path)

    with pytest.raises(GeneratorError, match="would be copied"):
        generator.create_shop(tmp_path / "services/bakery", "bakery", PARTS)


def test_make_test_in_this_repository_selects_the_tests_of_a_generated_service(
    tmp_path: Path,
) -> None:
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests/test_packing.py").touch()

    options = ("--dry-run", f"--file={ROOT}/Makefile", "STAMP=", "ARGS=")
    assert "tests/test_packing.py" in run("make", *options, "test", cwd=tmp_path).stdout
