"""Tests of the `dockyard dead-letters` command against a running platform."""

import getpass
import json
from typing import Any

import pytest

from dockyard_cli.local.platform import LocalPlatform
from tests.framework.with_shop.end_to_end.dead_letters import insert_dead_letter
from tests.support.platform_commands import dockyard

pytestmark = pytest.mark.xdist_group("shared-platform")

AUDIT_OPTIONS = ("--reason", "the consumer was retired")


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
