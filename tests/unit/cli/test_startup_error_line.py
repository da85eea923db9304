"""Tests of the line that a failed rolling restart quotes from a service's log."""

from pathlib import Path

from dockyard_cli.local.polling import startup_error_line


def test_the_new_process_is_quoted_although_the_old_one_keeps_logging(tmp_path: Path) -> None:
    log, earlier, record = tmp_path / "trips.log", "trips cannot start: an earlier error\n", '{"message":"request"}'
    log.write_text(f"{earlier}trips cannot start: the steps have changed\n{record}\n")
    assert startup_error_line(log, len(earlier)) == "trips cannot start: the steps have changed"
    log.write_text(f"{earlier}{record}\n")
    assert startup_error_line(log, len(earlier)) == record
