import io
import json
import logging
from collections.abc import Iterator
from typing import Any

import pytest

from dockyard.telemetry.logs import configure_logging, get_logger
from tests.support.tracing import in_trace

TRACEPARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00"


class CapturedLogs:
    def __init__(self, stream: io.StringIO) -> None:
        self._stream = stream

    def all(self) -> list[dict[str, Any]]:
        return [json.loads(line) for line in self._stream.getvalue().splitlines()]

    def one(self) -> dict[str, Any]:
        (line,) = self.all()
        return line


@pytest.fixture
def logs() -> Iterator[CapturedLogs]:
    """Capture log records at INFO and above, and restore the logging configuration afterwards."""
    root = logging.getLogger()
    handlers, level = root.handlers[:], root.level
    stream = io.StringIO()
    configure_logging("order", "INFO", stream)
    yield CapturedLogs(stream)
    root.handlers[:] = handlers
    root.setLevel(level)


def test_log_line_has_timestamp_level_service_logger_and_message(logs: CapturedLogs) -> None:
    get_logger("order.write.commands").info("order %s placed", "ord_1")
    line = logs.one()
    assert line.pop("ts").endswith("+00:00")
    assert line == {
        "level": "INFO",
        "service": "order",
        "logger": "order.write.commands",
        "message": "order ord_1 placed",
    }


def test_log_line_includes_extra_fields_and_trace_ids(logs: CapturedLogs) -> None:
    with in_trace(TRACEPARENT):
        get_logger("saga").warning(
            "parked", extra={"order_id": "ord_1", "saga_id": "sag_1", "attempt": 3}
        )
    line = logs.one()
    assert (line["order_id"], line["saga_id"], line["attempt"]) == ("ord_1", "sag_1", 3)
    assert (line["trace_id"], line["span_id"]) == (TRACEPARENT[3:35], TRACEPARENT[36:52])


def test_extra_fields_cannot_override_standard_fields(logs: CapturedLogs) -> None:
    get_logger("saga").info(
        "done", extra={"service": "payment", "level": "DEBUG", "ts": "yesterday"}
    )
    line = logs.one()
    assert (line["service"], line["level"]) == ("order", "INFO") and line["ts"] != "yesterday"


def test_traceback_is_logged_on_one_line(logs: CapturedLogs) -> None:
    try:
        raise ValueError("two\nlines")
    except ValueError:
        get_logger("saga").exception("failed")
    line = logs.one()
    assert line["level"] == "ERROR"
    assert "Traceback" in line["exception"] and "two\nlines" in line["exception"]


def test_user_input_cannot_inject_a_log_line(logs: CapturedLogs) -> None:
    get_logger("saga").info("name is %s", 'Ada"}\n{"level":"ERROR"}')
    assert logs.one()["message"] == 'name is Ada"}\n{"level":"ERROR"}'


@pytest.mark.parametrize(
    ("value", "logged"),
    [
        ({"lamp"}, ["lamp"]),
        (ValueError("odd"), "odd"),
        (10**30, 10**30),
        ({1: b"\xff"}, {"1": "/w=="}),
        (float("nan"), None),
        ("\udcff", "\udcff"),
    ],
)
def test_unusual_extra_values_are_serialised(
    logs: CapturedLogs, value: object, logged: object
) -> None:
    get_logger("saga").info("odd", extra={"value": value})
    assert logs.one()["value"] == logged


def test_records_below_the_level_are_dropped(logs: CapturedLogs) -> None:
    get_logger("saga").debug("too much")
    assert logs.all() == []


def test_third_party_loggers_emit_warnings_but_not_info(logs: CapturedLogs) -> None:
    for name in ("uvicorn.error", "httpx", "alembic"):
        get_logger(name).info("Started server process")
        get_logger(name).warning("something is wrong")
    assert [line["message"] for line in logs.all()] == ["something is wrong"] * 3
