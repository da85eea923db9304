"""Tests of the `dockyard dead-letters` command against a running platform."""

import asyncio
import getpass
import json
from typing import Any

import pytest

from dockyard_cli.local.platform import LocalPlatform
from tests.framework.with_shop.end_to_end.dead_letters import insert_dead_letter
from tests.support.platform_commands import dockyard
from tests.support.running_service import rows

pytestmark = pytest.mark.xdist_group("shared-platform")

AUDIT_OPTIONS = ("--reason", "the consumer was retired")
# More than one page. Every tenth has another error.
INSERT_MANY = """
    INSERT INTO dockyard.jobs (kind, key, attributes, error, parked)
    SELECT 'event:retired', 'ord_' || number, '{"type": "OrderConfirmed"}',
           CASE WHEN number % 10 = 0 THEN 'KeyError: a, b' ELSE 'ValueError' END, true
      FROM generate_series(1, 210) AS number
"""
SELECT_QUEUED = "SELECT error FROM dockyard.jobs WHERE kind = 'event:retired' AND NOT parked"


def run_command(platform: LocalPlatform, *arguments: str) -> dict[str, Any]:
    result = dockyard(platform, "dead-letters", *arguments)
    assert result.returncode == 0, result.stderr
    return dict(json.loads(result.stdout))


def test_an_operator_lists_a_dead_letter_and_skips_it_with_evidence(
    platform: LocalPlatform,
) -> None:
    insert_dead_letter(platform.database_urls["shipping"])
    (dead_letter,) = run_command(platform, "list", "--state", "dead-lettered")["messages"]
    assert (dead_letter["service"], dead_letter["subject"], dead_letter["error"]) == (
        "shipping",
        "ord_1",
        "the handler failed",
    )
    skipped = run_command(
        platform,
        "skip",
        "shipping",
        dead_letter["message_id"],
        *AUDIT_OPTIONS,
        "--evidence",
        "this is a test order",
    )
    assert (skipped["action_type"], skipped["operator"]) == ("skip", getpass.getuser())
    assert run_command(platform, "list")["messages"] == []
    assert run_command(platform, "actions", "shipping")["actions"] == [skipped]


def test_an_operator_retries_the_dead_letters_that_match(platform: LocalPlatform) -> None:
    def run_sql(query: str) -> list[tuple[Any, ...]]:
        return asyncio.run(rows(platform.database_urls["inventory"], query))

    def retry(*options: str) -> int:
        return run_command(platform, "retry", "inventory", *options, *AUDIT_OPTIONS)["done"]

    run_sql(INSERT_MANY)
    try:
        assert retry("--where", "kind=event,type=OrderConfirmed,age=0", "--dry-run") == 210
        assert retry("--where", "kind=timer") == 0
        assert run_sql(SELECT_QUEUED) == []

        assert retry("--where", "error=KeyError: a, b", "--limit", "2") == 2
        assert retry("--where", "error=KeyError: a, b") == 19
        assert run_sql(SELECT_QUEUED) == [("KeyError: a, b",)] * 21
    finally:
        run_sql("DELETE FROM dockyard.jobs WHERE kind = 'event:retired'")


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ((), "either a message id or --where"),
        (("7", "--where", "age=0"), "either a message id or --where"),
        (("7", "--dry-run"), "--dry-run requires --where"),
        (("--where", "age=0", "--evidence", "none"), "--evidence is about one call"),
        (("--where", "step=pay"), "is not one of error="),
        (("--where", "kind=evnt"), "is not one of event, "),
    ],
)
def test_an_unclear_selection_is_refused(
    platform: LocalPlatform, options: tuple[str, ...], message: str
) -> None:
    result = dockyard(platform, "dead-letters", "retry", "order", *options, *AUDIT_OPTIONS)
    assert result.returncode == 2
    assert message in result.stderr


def test_an_unknown_message_or_service_gives_a_clear_error(platform: LocalPlatform) -> None:
    missing = dockyard(platform, "dead-letters", "retry", "order", "99", *AUDIT_OPTIONS)
    error = json.loads(missing.stderr)["error"]
    assert (missing.returncode, error["code"], error["detail"]) == (
        1,
        "not-found",
        "no dead letter has the id 99",
    )
    missing = dockyard(
        platform,
        "dead-letters",
        "resolve",
        "payment",
        "99",
        "--no-effect",
        *AUDIT_OPTIONS,
        "--evidence",
        "-",
    )
    assert json.loads(missing.stderr)["error"]["detail"] == "no failing outside call has the id 99"
    unknown = dockyard(platform, "dead-letters", "retry", "billing", "99", *AUDIT_OPTIONS)
    assert (unknown.returncode, "unknown service billing" in unknown.stderr) == (2, True)
