"""The parts of the shop that a copy can do without: their files, and the few lines that name them in other files.

A service imports its parts by name in its module `parts.py`, so leaving a part out deletes lines there. `ruff` then
removes the imports that have become unused.
"""

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from dockyard_cli.generator.files import GeneratorError

# For each file, regular expressions and their replacements. Each must match.
Edits = Mapping[str, Mapping[str, str]]

ORDER_PARTS = "services/order/checkout/parts.py"
MODES = "libs/shop/coordination_modes.py"


@dataclass(frozen=True, slots=True)
class Part:
    """An optional part of the shop.

    Attributes:
        files: The patterns of the files that only this part needs.
        edits: The changes to other files in a copy that lacks the part.
        is_default: True if a copy has the part unless the user leaves it out.
        is_service: True if the part is the service of its name.
        needs: The part without which it cannot work, or an empty string.
        requirements: The packages that only this part needs.
    """

    files: Sequence[str]
    edits: Edits = field(default_factory=dict)
    is_default: bool = True
    is_service: bool = False
    needs: str = ""
    requirements: Sequence[str] = ()

    def has_file(self, path: Path) -> bool:
        return any(map(path.full_match, self.files))


def _line(text: str) -> str:
    """Return the regular expression for each whole line that contains a text."""
    return rf"(?m)^.*{re.escape(text)}.*\n"


def _service(name: str, files: Sequence[str], edits: Edits, needs: str = "") -> Part:
    own_files = [f"{parent}/{name}/**" for parent in ("services", "libs/shop", "proto/shop")]
    lists = {
        "libs/shop/service_names.py": {_line(f'"{name}",'): ""},
        "deploy/docker-compose.sql-traces.yml": {rf"(?m)^  {name}(-2)?:.*\n": ""},
        "deploy/observability/alerts.yml": {_line(f'service="{name}"'): ""},
        "k8s/values/cloudnative-pg.yaml": {_line(f"  {name}: "): ""},
        "k8s/values/managed-database.yaml": {_line(f"  {name}: "): ""},
        "k8s/README.md": {rf"(for service in .*) {name}\b": r"\1"},
    }

    merged = {path: {**lists.get(path, {}), **edits.get(path, {})} for path in {*lists, *edits}}
    return Part([*own_files, f"tests/shop/{name}/**", *files], merged, is_service=True, needs=needs)


def _mode(member: str, files: Sequence[str], edits: Edits, *, is_default: bool = True) -> Part:
    # A description continues on the lines that begin with a string.
    description = rf'(?m)^    CoordinationMode\.{member}: .*\n(    ".*\n)*'
    entries = {
        MODES: {_line(f"    {member} = "): "", description: ""},
        ORDER_PARTS: {_line(f"CoordinationMode.{member}."): ""},
    }

    merged = {path: {**entries.get(path, {}), **edits.get(path, {})} for path in {*entries, *edits}}
    return Part([*files, f"tests/shop/checkout/modes/test_{member.lower()}.py"], merged, is_default)


PARTS: Mapping[str, Part] = {
    "storefront": _service(
        "storefront",
        [],
        {
            "dockyard.toml": {_line("Open the shop"): ""},
            "libs/shop_cli/plugin.py": {r"(?s)    sample_users=.*?\n    },\n": ""},
            "tests/shop/support/settings.py": {_line("DOCKYARD_STOREFRONT"): ""},
            "k8s/README.md": {r"To open the \[storefront\].*\n\n```sh\n.*\n```\n\n": ""},
            "README.md": {r"Open the storefront .*\n\n": ""},
        },
        needs="cart",
    ),
    "cart": _service(
        "cart",
        ["services/order/cart_erasure.py"],
        {ORDER_PARTS: {_line("subscribe_to_erased_carts"): ""}},
    ),
    "reports": _service(
        "reports",
        [
            "libs/shop_cli/audit/sales_checks.py",
            "services/storefront/sales.py",
            "services/storefront/templates/sales.html",
        ],
        {
            "libs/shop/topics.py": {r'readers=\["reports"\]': "readers=[]"},
            "libs/shop_cli/audit/runner.py": {', "reports_match_orders"': ""},
            "services/storefront/parts.py": {_line('"sales.html"'): ""},
        },
    ),
    "choreographed": _mode(
        "CHOREOGRAPHED",
        [
            "libs/shop/choreography.py",
            "services/*/choreography.py",
            "services/order/checkout/choreographed.py",
        ],
        {
            "services/inventory/parts.py": {_line(".choreography "): ""},
            "services/payment/parts.py": {_line(".choreography "): ""},
            "services/shipping/parts.py": {_line(".choreography "): ""},
            "services/order/service.py": {
                r"CHOREOGRAPHY_DEADLINE_SECONDS = .*\n": "",
                r"(?s)    choreography_deadline_seconds: .*?\n    \)\n": "",
            },
            "services/README.md": {_line("choreography."): ""},
            "tests/shop/support/settings.py": {_line("CHOREOGRAPHY_DEADLINE"): ""},
            "docs/how-to/add-a-checkout-participant.md": {
                r"(?s)## Join the choreography\n.*?(?=## Give)": "",
                r"(?s)- \*\*A choreography has.*": "",
            },
        },
    ),
    "tcc": _mode("TCC", ["services/order/checkout/tcc.py"], {}),
    "twophase": _mode("TWO_PHASE", ["services/order/checkout/two_phase.py"], {}, is_default=False),
    "naive": _mode(
        "NAIVE",
        ["services/order/checkout/naive*.py"],
        {
            MODES: {r" - \{CoordinationMode.NAIVE\}": "", r" A naive checkout loses.*": ""},
            ORDER_PARTS: {"naive_admin": "admin", "NaiveTransactions": "OrderTransactions"},
        },
        is_default=False,
    ),
    "kafka": Part(
        ["services/*/kafka.py", "deploy/docker-compose.kafka.yml", "k8s/values/kafka.yaml"],
        {
            ORDER_PARTS: {r"if HAS_KAFKA:\n.*\n": ""},
            "services/inventory/parts.py": {r"if HAS_KAFKA:\n.*\n": ""},
            "libs/shop/topics.py": {r"# With a Kafka.*\n.*\n": "", r", \*\(.*HAS_KAFKA.*\)": ""},
        },
        is_default=False,
        requirements=["confluent-kafka"],
    ),
    "cassandra": Part(
        ["services/cart/cassandra.*"],
        {
            "services/cart/parts.py": {
                _line("import open_store"): "",
                r"(?s)    if service.settings.cassandra_hosts:.*return\n\n": "",
            },
            "services/cart/service.py": {
                r"# A host name.*\n.*\n": "",
                r"(?s)    cassandra_hosts: .*\n    \)\n": "",
            },
        },
        is_default=False,
        needs="cart",
        requirements=["scylla-driver"],
    ),
}


def select_parts(added: Collection[str] = (), removed: Collection[str] = ()) -> frozenset[str]:
    """Return the names of the default parts, with `added` and without `removed`.

    Raises:
        GeneratorError: If a name is unknown or in both, or a part lacks one that it needs.
    """
    if unknown := sorted({*added, *removed} - PARTS.keys()):
        raise GeneratorError(f"there is no part {unknown[0]!r}: choose from {', '.join(PARTS)}")
    if both := sorted({*added} & {*removed}):
        raise GeneratorError(f"{both[0]} is in both --with and --without: remove it from one")

    defaults = {name for name, part in PARTS.items() if part.is_default}
    selected = frozenset(defaults.union(added).difference(removed))

    for name in sorted(selected):
        needed = PARTS[name].needs
        if needed and needed not in selected:
            raise GeneratorError(f"{name} needs {needed}: leave out both, or neither")
    return selected
