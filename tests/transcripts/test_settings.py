"""Checks that docs/configuration.md matches the settings classes."""

import os
import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from pydantic.fields import FieldInfo

from libs.runtime.settings import ServiceSettings
from services.inventory.config import InventorySettings
from services.order.config import OrderSettings
from services.payment.config import PaymentSettings
from services.psp.config import PspSettings
from services.shipping.config import ShippingSettings

ROOT = Path(__file__).parents[2]
PAGE = ROOT / "docs/configuration.md"
BEGIN, END = "<!-- every setting -->\n", "<!-- end -->\n"
SERVICES: dict[str, type[ServiceSettings]] = {
    "order": OrderSettings,
    "payment": PaymentSettings,
    "inventory": InventorySettings,
    "shipping": ShippingSettings,
    "psp": PspSettings,
}


def table() -> str:
    """A setting a line: what all services have, what several have, then each one's own."""
    having: dict[str, list[str]] = defaultdict(list)
    fields: dict[str, FieldInfo] = {}
    for service, settings in SERVICES.items():
        for name, field in settings.model_fields.items():
            having[name].append(service)
            fields[name] = field
    rows = [_row(services, name, fields[name]) for name, services in sorted(having.items(), key=_most_first)]
    return "\n".join(["| setting | of | default | from, to | what it is |", "|---|---|---|---|---|", *rows, ""])


def _most_first(setting: tuple[str, list[str]]) -> int:
    return -len(setting[1])


def _row(services: list[str], name: str, field: FieldInfo) -> str:
    assert field.description, f"{name} has no description"
    of = "all" if len(services) == len(SERVICES) else ", ".join(services)
    default = "must be set" if field.is_required() else _shown(field.default)
    return f"| `{name.upper()}` | {of} | {default} | {', '.join(_bounds(field))} | {field.description} |"


def _bounds(field: FieldInfo) -> Iterator[str]:
    for bound in field.metadata:
        if hasattr(bound, "gt"):
            yield f"above {_shown(bound.gt)}"
        elif hasattr(bound, "ge"):
            yield _shown(bound.ge)
        elif hasattr(bound, "le"):
            yield _shown(bound.le)


def _shown(value: object) -> str:
    if isinstance(value, bool):
        return str(value).lower()
    return f"{value:,g}" if isinstance(value, float | int) else str(value)


def test_the_configuration_page_lists_every_setting() -> None:
    text = PAGE.read_text()
    before, _, rest = text.partition(BEGIN)
    _, _, after = rest.partition(END)
    generated = f"{before}{BEGIN}{table()}{END}{after}"
    if os.environ.get("DOCKYARD_REWRITE_TRANSCRIPTS"):
        PAGE.write_text(generated)

    assert PAGE.read_text() == generated, "make transcripts writes the list anew"


def test_the_configuration_page_names_every_variable_that_the_command_line_reads() -> None:
    named = {
        name
        for path in (ROOT / "dockyard").rglob("*.py")
        for name in re.findall(r"\"(DOCKYARD_[A-Z_]*[A-Z])\"", path.read_text())
        if name.split("_")[1].lower() not in SERVICES
    }

    assert {name for name in named if f"`{name}`" not in PAGE.read_text()} == set()


def test_every_setting_is_read() -> None:
    sources = [path.read_text() for top in ("libs", "services") for path in (ROOT / top).rglob("*.py")]
    fields = {name for settings in SERVICES.values() for name in settings.model_fields}

    assert {name for name in fields if not any(f".{name}" in source for source in sources)} == set()
