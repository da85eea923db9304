"""The name of a new shop: the rules for it, and the places in the shop's files that get it."""

import re
from importlib.util import find_spec
from pathlib import Path

from dockyard_cli import System
from dockyard_cli.deployment.model import YAML_KEYWORDS
from dockyard_cli.generator.files import GeneratorError
from dockyard_cli.generator.service import check_name

# A longer name would make some lines too long for the project's lint rules.
MAX_LENGTH = 20
# A field's type begins with the name of its package, which protoc would read as one of these words.
PROTOBUF_KEYWORDS = re.compile(
    r"double|enum|extend|extensions|group|message|oneof|option|optional|repeated|required|reserved|stream|string"
    r"|(s?fixed|[su]?int)(32|64)"
)
# The project installs these for Cassandra, Kafka and its checks, but they need not be installed here.
PROJECT_PACKAGES = (
    "cassandra",
    "geomet",
    "confluent_kafka",
    "iniconfig",
    "librt",
    "mypy",
    "mypyc",
    "pathspec",
    "pip",
    "pluggy",
    "py",
    "pytest",
    "uv",
)
# Kubernetes has the namespaces `default` and `kube-*`, and PostgreSQL refuses the roles `pg_*`.
RESERVED_BY_SERVERS = re.compile(r"default|kube_.*|pg(_.*)?")
# Kustomize would rename the services' image to this, and then rename it again.
TOOLS_PLACEHOLDER = "dockyard_tools"

# The guides are written for a shop of this name.
EXAMPLE_NAME = "bakery"

# In each pattern, the group `old` is the text to replace. "The shop" in a sentence stays, and so does a variable
# `shop`. The framework's own names stay too: the command, the settings, the metrics, the labels and the scrape job.
PACKAGE_IN_PYTHON = (
    r"^ *(?:lazy )?from (?P<old>shop)\b",
    r"\b(?P<old>shop)(?=_cli\b|/\w)",
    r"""["`](?P<old>shop)\.\w""",
    r'constrain_fields\(\s*"(?P<old>shop)"',
)
PACKAGE_ELSEWHERE = (
    r"\b(?P<old>shop)(?=_cli\b|/\w|\.(?!example|md\b)\w)",
    r"services/(?P<old>shop)\b",
    r'(?:NAMESPACE: |USERNAME: |^name = ")(?P<old>shop)\b',
    # Prometheus' recording rules.
    r"\b(?P<old>dockyard):(?!local)\w",
    rf"\b(?P<old>{EXAMPLE_NAME})(?=\b|_cli)",
)
DNS_LABEL = (
    r"\b(?P<old>shop)(?=-(?:ca|certificate|rw|superuser)\b|\.example)",
    r'(?:name: |cluster: |"realm": ")(?P<old>shop)\b',
    r"(?:namespace: |-n |helm \w+ (?:--install )?)(?P<old>dockyard)\b",
    r"(?:newName: |example\.com/|DOCKYARD_IMAGE:-|images `)(?P<old>dockyard)\b",
    r"\b(?P<old>dockyard)(?=(?:-tools)?:local|-tools`|-console|\.enabled)",
    r'(?:"uid": "|^  - name: |^name = ")(?P<old>dockyard)\b',
    r'"title": "(?P<old>Dockyard):',
    r'set brand = "(?P<old>Dockyard)"',
)


def check_shop_name(name: str, shop: System) -> None:
    """Raise `GeneratorError` unless `name` can name packages, databases, images and a namespace."""
    if name == shop.name:
        return

    # protoc looks for `NAME.kernel.v1.Money` in the inner packages first.
    proto = Path(shop.root, "proto", shop.name)
    inner_packages = {path.name for path in proto.rglob("*") if path.is_dir()}

    if len(name) > MAX_LENGTH:
        raise _refuse(name, f"has more than {MAX_LENGTH} characters")
    check_name(name, shop)
    if PROTOBUF_KEYWORDS.fullmatch(name) or name in inner_packages:
        raise _refuse(name, "cannot be the name of the protobuf package")
    if name in YAML_KEYWORDS:
        raise _refuse(name, "is a keyword of YAML")
    if RESERVED_BY_SERVERS.fullmatch(name):
        raise _refuse(name, "is reserved by PostgreSQL or Kubernetes")
    if name == TOOLS_PLACEHOLDER:
        raise _refuse(name, "stands for the image of the `dockyard` command in the manifests")
    if name in PROJECT_PACKAGES or find_spec(f"{name}_cli"):
        raise _refuse(name, "would hide an installed package")


def _refuse(name: str, problem: str) -> GeneratorError:
    return GeneratorError(f"the name {name!r} {problem}: choose another")


def apply_name(text: str, path: Path, name: str) -> str:
    """Return the text of one of the shop's files with the new name. As a DNS label, the name has `-` for `_`."""
    if path.suffix == ".py":
        replacements = dict.fromkeys(PACKAGE_IN_PYTHON, name)
    else:
        replacements = dict.fromkeys(PACKAGE_ELSEWHERE, name)
        replacements |= dict.fromkeys(DNS_LABEL, name.replace("_", "-"))

    # All places are found before one is replaced, because the new name may contain an old one, as `pet-shop` does.
    places = {
        match.span("old"): new
        for pattern, new in replacements.items()
        for match in re.finditer(pattern, text, re.MULTILINE)
    }
    for (start, end), new in sorted(places.items(), reverse=True):
        text = text[:start] + new + text[end:]
    return text
