"""An event-sourced publisher for a generated project. Its topic has a history, but no reader or subscriber yet."""

from pathlib import Path

from dockyard_cli.generator.files import write_files

CONTRACT = """\
from dataclasses import dataclass

from dockyard import Topic


@dataclass(frozen=True)
class LoanBegan:
    title: str


LOANS = Topic("loans", events=[LoanBegan], publishers=["library"], subscribers=[])
"""
SERVICE = """\
from dataclasses import dataclass

from contracts.library import LOANS, LoanBegan
from dockyard import Aggregate, Service


@dataclass(frozen=True)
class Borrowed:
    title: str


class Loan(Aggregate, events=[Borrowed]):
    def apply(self, event: object) -> None: ...


service = Service("library")


@service.history(LOANS, of=Loan)
def announce(loan_id: str, event: Borrowed) -> LoanBegan:
    return LoanBegan(event.title)
"""


def add_library(root: Path) -> None:
    description = root / "dockyard.toml"
    files = {
        root / "services/contracts/library.py": CONTRACT,
        root / "services/library/__init__.py": "",
        root / "services/library/main.py": SERVICE,
        description: description.read_text() + "\n[services.library]\nredis = false\n",
    }
    write_files(files)
