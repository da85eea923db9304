"""The `dockyard timers` command, and `dockyard dead-letters` for failed messages, timers and outside calls."""

import sys
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Annotated, Any, Literal
from urllib.parse import quote

import typer
from rich.console import Group

from dockyard.errors import DockyardError, InvalidRequestError
from dockyard_cli.bulk_admin_actions import (
    DEFAULT_BULK_LIMIT,
    IN_DOUBT,
    BulkLimitOption,
    DryRunOption,
    check_selection,
    describe_failure,
    list_items,
    parse_filters,
    run_concurrently,
    take_matches,
)
from dockyard_cli.options_and_output import (
    EXIT_FAILED,
    HomeOption,
    JsonOption,
    exit_codes_help,
    format_timestamp,
    print_result,
)
from dockyard_cli.tables import PlainTextLine, ResponsiveTable
from dockyard_cli.user_input import parse_name
lazy from dockyard.auth.identity import OPERATOR
lazy from dockyard_cli.admin_api import AdminApi, find_admin_apis, parse_object, query_services
lazy from dockyard_cli.api_client import find_platform

ServiceArgument = Annotated[
    str, typer.Argument(callback=parse_name, help="Name of the service that has the dead letter.")
]
IdArgument = Annotated[
    str, typer.Argument(help="Message id, as shown by `dockyard dead-letters list`.")
]
ReasonOption = Annotated[
    str, typer.Option("--reason", help="Reason for the action, recorded with it.")
]

KINDS = ("event", "delivery", "timer", "schedule", "call", "hold", "wake", "sweep")
# The filters of --where, by name. Each takes a dead letter and the value given on the command line.
FILTERS: Mapping[str, Callable[[dict[str, Any], str], bool]] = {
    "error": lambda message, text: text in message["error"],
    "kind": lambda message, kind: message["kind"] == kind.lower(),
    "type": lambda message, name: name in (message["type"], _shorten_type(message)),
    "age": lambda message, seconds: message["age_seconds"] >= float(seconds),
}
WHERE_HELP = (
    "Select dead letters by filter instead of by id: error=TEXT (substring), kind=KIND, type=TYPE or "
    "age=SECONDS (minimum, so age=0 selects all). Repeat the option to require several filters."
)


def register(app: typer.Typer) -> None:
    group = typer.Typer(
        help="List and repair messages and outside calls that failed.", no_args_is_help=True
    )
    group.command(name="list", epilog=exit_codes_help("a service is not responding"))(list_messages)
    group.command()(retry)
    group.command()(skip)
    group.command()(resolve)
    group.command()(actions)

    app.add_typer(group, name="dead-letters")
    app.command(epilog=exit_codes_help("a service is not responding"))(timers)


def list_messages(
    home: HomeOption,
    state: Annotated[
        Literal["dead-lettered", "deferred"] | None,
        typer.Option(
            metavar="STATE", help="Show only messages in this state: dead-lettered or deferred."
        ),
    ] = None,
    limit: Annotated[int, typer.Option(min=1, help="Maximum number of messages per service.")] = 50,
    as_json: JsonOption = False,
) -> None:
    """List all services' failed (dead-lettered) and deferred messages, timers and outside calls."""
    query = {"state": state or "", "page_size": str(limit)}
    _list_from_all_services(home, "messages", query, _messages_table, as_json)


def retry(  # noqa: PLR0913, PLR0917  # (one parameter per CLI option)
    home: HomeOption,
    service: ServiceArgument,
    reason: ReasonOption,
    message_id: Annotated[
        str,
        typer.Argument(
            help="Message id, as shown by `dockyard dead-letters list`. Omit it to select with --where."
        ),
    ] = "",
    evidence: Annotated[
        str, typer.Option(help="Evidence that an outside call with an expired key had no effect.")
    ] = "",
    where: Annotated[list[str] | None, typer.Option("--where", help=WHERE_HELP)] = None,
    dry_run: DryRunOption = False,
    limit: BulkLimitOption = DEFAULT_BULK_LIMIT,
    as_json: JsonOption = False,
) -> None:
    """Retry a dead letter: a parked event, timer, delivery or outside call.

    Once it is applied, the deferred messages with the same ordering key are processed.
    """
    check_selection("message", message_id, where or [], dry_run=dry_run)
    body = {"justification": reason, "evidence": evidence}
    if not where:
        _apply_action(home, service, message_id, "retry", body, as_json)
        return

    if evidence:
        raise typer.BadParameter("--evidence is about one call: pass its id instead of --where")

    filters = parse_filters(where, FILTERS)
    if filters.get("kind", KINDS[0]).lower() not in KINDS:
        message = f"the kind {filters['kind']!r} is not one of {', '.join(KINDS)}"
        raise typer.BadParameter(message, param_hint="--where")

    api = _admin_api(home, service)
    found = (
        message
        for message in list_items(api, "/v1/messages", "messages", "dead-lettered")
        if all(FILTERS[name](message, value) for name, value in filters.items())
    )
    _retry_all(api, take_matches(found, limit), body, dry_run=dry_run, as_json=as_json)


def skip(
    home: HomeOption,
    service: ServiceArgument,
    message_id: IdArgument,
    reason: ReasonOption,
    evidence: Annotated[str, typer.Option(help="Evidence that the message is safe to skip.")],
    as_json: JsonOption = False,
) -> None:
    """Discard a dead letter without running it. An outside call must be resolved instead.

    The action is recorded with your token's subject, the reason and the evidence.
    """
    body = {"justification": reason, "evidence": evidence}
    _apply_action(home, service, message_id, "skip", body, as_json)


def resolve(
    home: HomeOption,
    service: ServiceArgument,
    message_id: IdArgument,
    reason: ReasonOption,
    evidence: Annotated[str, typer.Option(help="What the outside system's records show.")],
    took_effect: Annotated[
        bool, typer.Option("--took-effect/--no-effect", help="The outcome of the call.")
    ],
    result: Annotated[
        str, typer.Option(help="The result of an action or a try that took effect, as JSON.")
    ] = "",
    as_json: JsonOption = False,
) -> None:
    """State the outcome of a failing call to an outside system, so that the work behind it continues.

    Without effect, an action is rejected, and a confirm, cancel or compensation starts again with a new key.
    """
    body: dict[str, Any] = {"justification": reason, "evidence": evidence}
    if result:
        body["result"] = parse_object(result, "result")

    action_type = "took-effect" if took_effect else "no-effect"
    _apply_action(home, service, message_id, action_type, body, as_json)


def actions(home: HomeOption, service: ServiceArgument, as_json: JsonOption = False) -> None:
    """List operators' actions on a service's dead letters, newest first."""
    page = _admin_api(home, service).get("/v1/messages/actions")
    print_result(page, as_json, lambda: _actions_table(page["actions"]))


def timers(
    home: HomeOption,
    command: Annotated[str, typer.Option(help="Show only the timers of this command.")] = "",
    limit: Annotated[int, typer.Option(min=1, help="Maximum number of timers per service.")] = 50,
    as_json: JsonOption = False,
) -> None:
    """List the services' timers and schedules, the earliest first.

    `dockyard dead-letters` retries or skips a timer that has become a dead letter.
    """
    query = {"command": command, "page_size": str(limit)}
    _list_from_all_services(home, "timers", query, _timers_table, as_json)


def _apply_action(
    home: Path, service: str, message_id: str, action_type: str, body: dict[str, Any], as_json: bool
) -> None:
    api = _admin_api(home, service)
    action = api.post(f"/v1/messages/{quote(message_id, safe='')}/{action_type}", body)
    print_result(action, as_json, lambda: _actions_table([action]))


def _retry_all(
    api: AdminApi,
    messages: list[dict[str, Any]],
    body: dict[str, Any],
    *,
    dry_run: bool,
    as_json: bool,
) -> None:
    """Queue dead letters for a retry, print the outcome of each, and exit with code 1 unless all are queued."""
    verb = "would retry" if dry_run else "queued"

    def queue(message: dict[str, Any]) -> dict[str, Any]:
        summary = {name: message[name] for name in ("message_id", "kind", "type", "subject")}
        try:
            if not dry_run:
                api.post(f"/v1/messages/{message['message_id']}/retry", body)
        except DockyardError as error:
            return {**summary, **describe_failure(error)}
        return {**summary, "outcome": verb}

    outcomes = run_concurrently([partial(queue, message) for message in messages])
    done = sum("error" not in item for item in outcomes)
    in_doubt = sum(item.get("outcome") == IN_DOUBT for item in outcomes)
    rejected = len(outcomes) - done - in_doubt

    counts = {"done": done, "rejected": rejected, "in_doubt": in_doubt}
    result = {"dry_run": dry_run, **counts, "outcomes": outcomes}
    doubts = f", in doubt {in_doubt}" if in_doubt else ""
    summary = PlainTextLine(f"{verb} {done}, rejected {rejected}{doubts}")
    print_result(result, as_json, lambda: Group(_outcomes_table(outcomes), summary))

    if rejected or in_doubt:
        sys.exit(EXIT_FAILED)


def _admin_api(home: Path, service: str) -> AdminApi:
    platform = find_platform(home)
    if service not in platform.addresses:
        raise InvalidRequestError(
            f"unknown service {service}: choose one of {', '.join(platform.addresses)}"
        )

    return AdminApi(platform.admin_urls[service], platform.auth_headers("", OPERATOR))


def _shorten_type(message: dict[str, Any]) -> str:
    return str(message["type"]).rpartition(".")[2]


def _outcomes_table(outcomes: list[dict[str, Any]]) -> ResponsiveTable:
    table = ResponsiveTable("id", "kind", "type", "key", "outcome")
    for item in outcomes:
        outcome = item.get("error") or item["outcome"]
        table.add_row(
            item["message_id"], item["kind"], _shorten_type(item), item["subject"], outcome
        )
    return table


def _messages_table(messages: list[dict[str, Any]]) -> ResponsiveTable:
    table = ResponsiveTable("service", "id", "kind", "type", "key", "state", "age", "error")
    for message in messages:
        age = f"{message['age_seconds']:.0f} s"
        table.add_row(
            message["service"],
            message["message_id"],
            message["kind"],
            _shorten_type(message),
            message["subject"],
            message["state"],
            age,
            message["error"],
        )
    return table


def _actions_table(entries: list[dict[str, Any]]) -> ResponsiveTable:
    table = ResponsiveTable(
        "time", "action", "id", "ordering key", "operator", "reason", "evidence"
    )
    for action in entries:
        table.add_row(
            format_timestamp(action["at"]),
            action["action_type"],
            action["message_id"],
            action["subject"],
            action["operator"],
            action["justification"],
            action["evidence"],
        )
    return table


def _timers_table(found: list[dict[str, Any]]) -> ResponsiveTable:
    table = ResponsiveTable("service", "id", "command", "key", "due (UTC)", "state", "error")
    for timer in found:
        table.add_row(
            timer["service"],
            timer["timer_id"],
            timer["command"],
            timer["key"],
            format_timestamp(timer["due_at"]),
            timer["state"],
            timer["error"],
        )
    return table


def _list_from_all_services(
    home: Path,
    resource: str,
    query: Mapping[str, str],
    to_table: Callable[[list[dict[str, Any]]], ResponsiveTable],
    as_json: bool,
) -> None:
    """Print the items of `/v1/RESOURCE` of every service. Exit with code 1 if a service is not responding."""
    pages, failures = query_services(find_admin_apis(home), f"/v1/{resource}", query)
    items = [
        {"service": service, **item} for service, page in pages.items() for item in page[resource]
    ]
    notes = [
        PlainTextLine(f"{service} is not responding: see `dockyard status`", "yellow")
        for service in failures
    ]

    result = {resource: items, "unreachable": [*failures]}
    print_result(result, as_json, lambda: Group(to_table(items), *notes))
    if failures:
        sys.exit(EXIT_FAILED)
