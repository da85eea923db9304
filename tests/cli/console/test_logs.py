"""The log lines that the console shows."""

import json

from dockyard_cli.console.logs import MAX_LOG_LINES, format_logs

TRACE_ID = "a" * 32


def line(level: str, message: str, **fields: str) -> str:
    return json.dumps({"level": level, "message": message, **fields})


def test_the_filter_finds_old_warnings_and_keeps_the_output_of_a_crash() -> None:
    log = [
        line("WARNING", "retrying", trace_id=TRACE_ID),
        line("CRITICAL", "exiting"),
        "Segmentation fault",
        *[line("INFO", 'a quoted "level": "ERROR"')] * MAX_LOG_LINES,
    ]

    lines = format_logs({"order": log}, "warning")

    assert [(item.level, item.trace_id) for item in lines] == [
        ("warning", TRACE_ID),
        ("error", ""),
        ("error", ""),
    ]
    assert {item.level for item in format_logs({"order": log})} == {"info"}
