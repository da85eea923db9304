"""`dockyard dead-letters`: see what services have read and not applied, and help what is parked."""

import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any
from urllib.parse import quote

import typer

from dockyard.api_client import find_platform, request_json
from dockyard.terminal import EXIT_FAILED, HomeOption, JsonOption, exit_codes_help, format_timestamp, print_result
from libs.topology import MESSAGING_SERVICES

if TYPE_CHECKING:
    from rich.console import RenderableType

    from dockyard.tables import Table

ServiceArgument = Annotated[str, typer.Argument(help="The service that was to apply it.")]
IdArgument = Annotated[str, typer.Argument(help="The message's id, as the list shows it.")]
OperatorOption = Annotated[
    str, typer.Option("--operator", envvar="DOCKYARD_OPERATOR", help="Who you are; kept with what you do.")
]
ReasonOption = Annotated[str, typer.Option("--reason", help="Why; kept with what you do.")]


def create_app() -> typer.Typer:
    group = typer.Typer(help="See messages that wait, and help those that are parked.", no_args_is_help=True)
    group.command(name="list", epilog=exit_codes_help("a service does not answer"))(list_messages)
    group.command()(retry)
    group.command()(skip)
    group.command()(actions)
    return group


def list_messages(
    home: HomeOption,
    state: Annotated[str, typer.Option(help="Only dead-lettered or deferred ones.")] = "",
    limit: Annotated[int, typer.Option(help="How many of each service.")] = 50,
    as_json: JsonOption = False,
) -> None:
    """List messages that were read and are not applied yet, of every service that answers."""
    from libs.kernel.errors import UnavailableError

    query = {"state": state, "page_size": str(limit)}
    urls = find_platform(home).admin_urls
    messages, unreachable = [], []
    for service in MESSAGING_SERVICES:
        try:
            page = request_json(urls[service], "GET", "/v1/messages", params=query)
        except UnavailableError:
            unreachable.append(service)
        else:
            messages += [{"service": service, **message} for message in page["messages"]]
    print_result(
        {"messages": messages, "unreachable": unreachable}, as_json, lambda: _render_messages(messages, unreachable)
    )
    if unreachable:
        sys.exit(EXIT_FAILED)


def retry(
    home: HomeOption,
    service: ServiceArgument,
    message_id: IdArgument,
    operator: OperatorOption,
    reason: ReasonOption,
    as_json: JsonOption = False,
) -> None:
    """Let a parked message try again; what waits behind it follows once it is applied."""
    _apply_action(home, service, message_id, "retry", {"operator": operator, "justification": reason}, as_json)


def skip(
    home: HomeOption,
    service: ServiceArgument,
    message_id: IdArgument,
    operator: OperatorOption,
    reason: ReasonOption,
    evidence: Annotated[str, typer.Option(help="What shows that nothing is lost with it.")],
    as_json: JsonOption = False,
) -> None:
    """Give a parked message up for good; it is kept with who did it, why, and the proof."""
    _apply_action(
        home,
        service,
        message_id,
        "skip",
        {"operator": operator, "justification": reason, "evidence": evidence},
        as_json,
    )


def actions(home: HomeOption, service: ServiceArgument, as_json: JsonOption = False) -> None:
    """List what operators did to a service's messages, newest first."""
    page = request_json(_admin_url(home, service), "GET", "/v1/messages/actions")
    print_result(page, as_json, lambda: _actions_table(page["actions"]))


def _apply_action(
    home: Path, service: str, message_id: str, action_type: str, body: dict[str, str], as_json: bool
) -> None:
    action = request_json(
        _admin_url(home, service), "POST", f"/v1/messages/{quote(message_id, safe='')}/{action_type}", json=body
    )
    print_result(action, as_json, lambda: _actions_table([action]))


def _admin_url(home: Path, service: str) -> str:
    from libs.kernel.errors import InvalidRequestError

    if service not in MESSAGING_SERVICES:
        raise InvalidRequestError(f"{service} applies no messages; these do: {', '.join(MESSAGING_SERVICES)}")
    return find_platform(home).admin_urls[service]


def _render_messages(messages: list[dict[str, Any]], unreachable: list[str]) -> "RenderableType":
    from rich.console import Group

    from dockyard.tables import TextLine

    return Group(
        _messages_table(messages),
        *(TextLine(f"{service} does not answer: see `dockyard status`", "yellow") for service in unreachable),
    )


def _messages_table(messages: list[dict[str, Any]]) -> "Table":
    from dockyard.tables import Table

    table = Table("service", "id", "about", "event", "state", "for", "error")
    for message in messages:
        event, age = message["type"].rpartition(".")[2], f"{message['age_seconds']:.0f} s"
        table.add_row(
            message["service"],
            message["message_id"],
            message["subject"],
            event,
            message["state"],
            age,
            message["error"],
        )
    return table


def _actions_table(entries: list[dict[str, Any]]) -> "Table":
    from dockyard.tables import Table

    table = Table("time", "action", "id", "subject", "operator", "reason", "evidence")
    for action in entries:
        cells = (
            action["action_type"],
            action["message_id"],
            action["subject"],
            action["operator"],
            action["justification"],
            action["evidence"],
        )
        table.add_row(format_timestamp(action["at"]), *cells)
    return table
