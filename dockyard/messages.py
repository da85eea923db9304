"""`dockyard dead-letters`: see what services have read and not applied, and help what is parked."""

import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any
from urllib.parse import quote

import typer

from dockyard.asking import ask, running
from dockyard.terminal import EXIT_FAILED, HomeOption, JsonOption, answer, exits, moment
from libs.topology import TALKING

if TYPE_CHECKING:
    from rich.console import RenderableType

    from dockyard.tables import Table

ServiceArgument = Annotated[str, typer.Argument(help="The service that was to apply it.")]
IdArgument = Annotated[str, typer.Argument(help="The message's id, as the list shows it.")]
ByOption = Annotated[
    str, typer.Option("--operator", envvar="DOCKYARD_OPERATOR", help="Who you are; kept with what you do.")
]
WhyOption = Annotated[str, typer.Option("--reason", help="Why; kept with what you do.")]


def commands() -> typer.Typer:
    group = typer.Typer(help="See messages that wait, and help those that are parked.", no_args_is_help=True)
    group.command(name="list", epilog=exits("a service does not answer"))(list_messages)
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
    from libs.kernel.errors import Unavailable

    query = {"state": state, "page_size": str(limit)}
    urls = running(home).admin_urls
    found, silent = [], []
    for service in TALKING:
        try:
            page = ask(urls[service], "GET", "/v1/messages", params=query)
        except Unavailable:
            silent.append(service)
        else:
            found += [{"service": service, **one} for one in page["messages"]]
    answer({"messages": found, "unreachable": silent}, as_json, lambda: _all(found, silent))
    if silent:
        sys.exit(EXIT_FAILED)


def retry(
    home: HomeOption,
    service: ServiceArgument,
    message_id: IdArgument,
    operator: ByOption,
    reason: WhyOption,
    as_json: JsonOption = False,
) -> None:
    """Let a parked message try again; what waits behind it follows once it is applied."""
    _do(home, service, message_id, "retry", {"operator": operator, "justification": reason}, as_json)


def skip(
    home: HomeOption,
    service: ServiceArgument,
    message_id: IdArgument,
    operator: ByOption,
    reason: WhyOption,
    evidence: Annotated[str, typer.Option(help="What shows that nothing is lost with it.")],
    as_json: JsonOption = False,
) -> None:
    """Give a parked message up for good; it is kept with who did it, why, and the proof."""
    _do(
        home,
        service,
        message_id,
        "skip",
        {"operator": operator, "justification": reason, "evidence": evidence},
        as_json,
    )


def actions(home: HomeOption, service: ServiceArgument, as_json: JsonOption = False) -> None:
    """List what operators did to a service's messages, newest first."""
    page = ask(_url(home, service), "GET", "/v1/messages/actions")
    answer(page, as_json, lambda: _actions_table(page["actions"]))


def _do(home: Path, service: str, message_id: str, verb: str, body: dict[str, str], as_json: bool) -> None:
    done = ask(_url(home, service), "POST", f"/v1/messages/{quote(message_id, safe='')}/{verb}", json=body)
    answer(done, as_json, lambda: _actions_table([done]))


def _url(home: Path, service: str) -> str:
    from libs.kernel.errors import Invalid

    if service not in TALKING:
        raise Invalid(f"{service} applies no messages; these do: {', '.join(TALKING)}")
    return running(home).admin_urls[service]


def _all(found: list[dict[str, Any]], silent: list[str]) -> "RenderableType":
    from rich.console import Group

    from dockyard.tables import Line

    return Group(
        _table(found), *(Line(f"{service} does not answer: see `dockyard status`", "yellow") for service in silent)
    )


def _table(messages: list[dict[str, Any]]) -> "Table":
    from dockyard.tables import Table

    table = Table("service", "id", "about", "event", "state", "for", "error")
    for one in messages:
        event, age = one["type"].rpartition(".")[2], f"{one['age_seconds']:.0f} s"
        table.add_row(one["service"], one["message_id"], one["subject"], event, one["state"], age, one["error"])
    return table


def _actions_table(done: list[dict[str, Any]]) -> "Table":
    from dockyard.tables import Table

    table = Table("time", "action", "id", "subject", "operator", "reason", "evidence")
    for one in done:
        what = (
            one["action_type"],
            one["message_id"],
            one["subject"],
            one["operator"],
            one["justification"],
            one["evidence"],
        )
        table.add_row(moment(one["at"]), *what)
    return table
