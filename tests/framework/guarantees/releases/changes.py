"""The changes between two releases, as edits to the files in `system/`."""

import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from tests.repository.architecture.source_files import ROOT

SYSTEM = Path(__file__).parent / "system"
CONTRACTS, SALES, WALLETS = "contracts.py", "sales/main.py", "wallets/main.py"


class Edit(NamedTuple):
    """The replacement of `old` with `new` in one file. Without `old`, `new` is appended."""

    path: str
    old: str
    new: str


def write_release(directory: Path, edits: Sequence[Edit] = ()) -> Path:
    """Copy the system to a new directory, and apply the edits."""
    shutil.copytree(SYSTEM, directory, ignore=shutil.ignore_patterns("__pycache__"))
    for name, old, new in edits:
        path = directory / name
        source = path.read_text() if path.exists() else ""
        assert old in source, f"{name} does not contain {old!r}"
        path.write_text(source.replace(old, new) if old else source + new)
    return directory


def migration(revision: str, parent: str, sql: str) -> Edit:
    """Return the edit that adds a migration whose statement runs outside a transaction."""
    lines = [
        "from alembic import op",
        f"revision, down_revision = {revision!r}, {parent!r}",
        "def upgrade():",
    ]
    lines += ["    with op.get_context().autocommit_block():", f"        op.execute({sql!r})"]
    return Edit(f"wallets/migrations/versions/{revision}.py", "", "\n".join(lines))


STEP = "    saga.step(contracts.DEBIT, lambda run: contracts.Debit(cents=run.input.cents))\n"
PUBLISH = "    tx.publish(contracts.SALES, contracts.Sold(cents=sale.cents))\n"

# The client's request, the saga's input, the step's request and result, and the event all get the field.
NEW_FIELD = [
    Edit(CONTRACTS, "    cents: int\n", '    cents: int\n    note: str = ""\n'),
    Edit(SALES, "cents=run.input.cents", "cents=run.input.cents, note=str(time.time())"),
    Edit(SALES, "import contracts\n", "import time\nimport contracts\n"),
]
NEW_STEP_AND_ACTION = [
    Edit(CONTRACTS, "", 'REWARD = Action("wallets", "reward", request=Debit)\n'),
    Edit(
        SALES,
        STEP,
        f"{STEP}    if version > 1:\n        saga.step(contracts.REWARD, lambda run: run.input)\n",
    ),
    Edit(SALES, "[declare(1)]", "[declare(1), declare(2)]"),
    Edit(
        WALLETS,
        "",
        """
@service.action(contracts.REWARD)
async def reward(tx, request):
    await record(tx, "reward", request.cents)

@reward.compensate
async def withdraw_reward(tx, result):
    await record(tx, "withdrawal", 0)
""",
    ),
]
UPCAST_EVENT = [
    Edit(SALES, "import contracts\n", "import contracts\nfrom dockyard import event\n"),
    Edit(
        SALES,
        "@dataclass(frozen=True)\nclass Opened:\n    cents: int\n",
        '@event("Opened", version=2, upcasters={1: lambda data: {"mills": data["cents"] * 10}})\n'
        "@dataclass(frozen=True)\nclass Opened:\n    mills: int\n",
    ),
    Edit(
        SALES, "= event.cents", "= event.mills // 10 if isinstance(event, Opened) else event.cents"
    ),
    Edit(SALES, "Opened(debit.cents)", "Opened(debit.cents * 10)"),
]
NEW_EVENT_TYPE = [
    Edit(CONTRACTS, "DEBIT = ", "class Invoiced(Contract):\n    cents: int\n\nDEBIT = "),
    Edit(CONTRACTS, "events=[Sold]", "events=[Sold, Invoiced]"),
    Edit(SALES, PUBLISH, PUBLISH.replace("Sold", "Invoiced")),
    Edit(
        WALLETS,
        "contracts.SALES, contracts.Sold",
        "contracts.SALES, contracts.Sold, contracts.Invoiced",
    ),
]
# The second migration is the example in docs/operate/migrations.md.
LIVE_MIGRATION = [
    Edit(
        "wallets/migrations/versions/v2.py",
        "",
        (ROOT / "examples/how_to/concurrent_index.py").read_text(),
    ),
    migration("v3", "v2", "ALTER TYPE currency ADD VALUE IF NOT EXISTS 'USD'"),
]
SAFE_CHANGES = {
    "new field": NEW_FIELD,
    "new step and action": NEW_STEP_AND_ACTION,
    "upcast event": UPCAST_EVENT,
    "new event type": NEW_EVENT_TYPE,
    "live migration": LIVE_MIGRATION,
}

# Each change, the service that refuses it, and a pattern for the message, which must name the remedy.
UNSAFE_CHANGES = {
    "renamed step": (
        [Edit(SALES, "run.input.cents))", 'run.input.cents), name="charge")')],
        "sales",
        "charge.*version",
    ),
    "removed step": ([Edit(SALES, STEP, "")], "sales", "debit.*version"),
    "dropped version": (
        [Edit(SALES, "[declare(1)]", "[declare(2)]")],
        "sales",
        "Version 1 .* no longer declared. Keep it until",
    ),
    "lossy payload": (
        [
            Edit(CONTRACTS, "import BaseModel", "import Field, BaseModel"),
            Edit(
                CONTRACTS,
                "cents: int",
                'cents: int = Field(default=1, serialization_alias="amount")',
            ),
        ],
        "wallets",
        "Debit.cents .* give it one `alias`",
    ),
    "two migration heads": (
        [migration("v2a", "v1", "SELECT 1"), migration("v2b", "v1", "SELECT 1")],
        "wallets",
        "v2a.*v2b.*merge",
    ),
}
