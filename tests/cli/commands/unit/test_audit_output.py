"""Tests of the verdict that `dockyard audit` prints."""

from rich.console import Console

from dockyard.audit.scan import AuditReport
from dockyard_cli.commands import audit


def render(in_flight: dict[str, int]) -> str:
    console = Console(width=200)
    with console.capture() as capture:
        console.print(audit._render(AuditReport((), (), in_flight, {"sagas": 3})))
    return capture.get()


def test_audit_claims_the_guarantees_only_if_all_work_has_finished() -> None:
    assert "all guarantees hold" in render({})
    unfinished = render({"sagas in trips": 1})
    assert "all guarantees hold" not in unfinished
    assert "still in flight (sagas in trips: 1)" in unfinished
