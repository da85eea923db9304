"""`dockyard tx list`, `show`, `actions`, and an operator's verbs: `retry`, `skip`, `compensate`, `close`."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, Any

import typer

from dockyard import messages
from dockyard.asking import KEY, AdminUrlOption, AfterOption, KeyOption, LimitOption, ask, new_key, order_admin_url
from dockyard.many import WHERE_HELP, do_many
from dockyard.terminal import HomeOption, JsonOption, answer, moment

if TYPE_CHECKING:
    from rich.console import RenderableType

    from dockyard.tables import Table


IdArgument = Annotated[str, typer.Argument(help="The transaction's id: the order's, or ORDER/cancel/N.")]
IdOrNothing = Annotated[str, typer.Argument(help="The transaction's id; without it --where says which.")]
WhereOption = Annotated[list[str] | None, typer.Option("--where", help=WHERE_HELP)]
DryRunOption = Annotated[bool, typer.Option("--dry-run", help="With --where: only list what it would be done to.")]
MostOption = Annotated[int, typer.Option("--limit", min=1, help="With --where: at most so many, oldest first.")]
ForceOption = Annotated[bool, typer.Option("--force", help="Whatever the services' records say; kept as forced.")]
ByOption = Annotated[
    str, typer.Option("--operator", envvar="DOCKYARD_OPERATOR", help="Who you are; kept with what you do.")
]
WhyOption = Annotated[str, typer.Option("--reason", help="Why; kept with what you do.")]
MANY = 1000


def register(app: typer.Typer) -> None:
    transactions = typer.Typer(
        help="See transactions that have not ended, and help those that are parked.", no_args_is_help=True
    )
    transactions.command(name="list")(list_transactions)
    for command in (show, retry, skip, compensate, close, actions):
        transactions.command()(command)
    app.add_typer(transactions, name="tx")
    app.add_typer(messages.commands(), name="dead-letters")


def list_transactions(
    home: HomeOption,
    state: Annotated[str, typer.Option(help="Only running, compensating or parked ones.")] = "",
    limit: LimitOption = 50,
    after: AfterOption = "",
    url: AdminUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """List transactions of every style that have not ended, oldest first."""
    from dockyard.tables import paged

    query = {"state": state, "page_size": str(limit), "page_token": after}
    page = ask(url or order_admin_url(home), "GET", "/v1/transactions", params=query)
    answer(page, as_json, lambda: paged(_table(page["transactions"]), page))


def show(home: HomeOption, transaction_id: IdArgument, url: AdminUrlOption = "", as_json: JsonOption = False) -> None:
    """Show one transaction, what it waits for, and what operators did to it."""
    shown = ask(url or order_admin_url(home), "GET", _path(transaction_id))
    answer(shown, as_json, lambda: _story(shown["transaction"], shown["actions"]))


def retry(  # noqa: PLR0913, PLR0917  (who, why, and for which)
    home: HomeOption,
    operator: ByOption,
    reason: WhyOption,
    transaction_id: IdOrNothing = "",
    key: KeyOption = "",
    where: WhereOption = None,
    dry_run: DryRunOption = False,
    limit: MostOption = MANY,
    url: AdminUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """Let a parked transaction try again."""
    scope = Scope(transaction_id, where or [], dry_run, limit, key)
    _do("retry", url or order_admin_url(home), scope, {"operator": operator, "justification": reason}, as_json)


def skip(  # noqa: PLR0913, PLR0917  (what is kept of it)
    home: HomeOption,
    operator: ByOption,
    reason: WhyOption,
    evidence: Annotated[str, typer.Option(help="What shows that the step was done, or undone; it is checked.")],
    transaction_id: IdOrNothing = "",
    step: Annotated[str, typer.Option(help="Which step; by default the one it is stuck at.")] = "",
    force: ForceOption = False,
    key: KeyOption = "",
    where: WhereOption = None,
    dry_run: DryRunOption = False,
    limit: MostOption = MANY,
    url: AdminUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """Take a step as done, or as undone when it goes back, on a proof; nothing is sent for it any more."""
    body = {"operator": operator, "justification": reason, "step": step, "evidence": evidence, "force": force}
    scope = Scope(transaction_id, where or [], dry_run, limit, key)
    _do("skip", url or order_admin_url(home), scope, body, as_json)


def compensate(  # noqa: PLR0913, PLR0917  (who, why, and for which)
    home: HomeOption,
    operator: ByOption,
    reason: WhyOption,
    transaction_id: IdOrNothing = "",
    key: KeyOption = "",
    where: WhereOption = None,
    dry_run: DryRunOption = False,
    limit: MostOption = MANY,
    url: AdminUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """Take a pending order back, whatever its checkout has done so far."""
    scope = Scope(transaction_id, where or [], dry_run, limit, key)
    _do("compensate", url or order_admin_url(home), scope, {"operator": operator, "justification": reason}, as_json)


def close(  # noqa: PLR0913, PLR0917  (what is kept of it)
    home: HomeOption,
    operator: ByOption,
    reason: WhyOption,
    transaction_id: IdOrNothing = "",
    evidence: Annotated[str, typer.Option(help="What shows that nothing is owed, where no coordinator knows.")] = "",
    force: ForceOption = False,
    key: KeyOption = "",
    where: WhereOption = None,
    dry_run: DryRunOption = False,
    limit: MostOption = MANY,
    url: AdminUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """End a parked transaction of which nothing is owed any more, as the services' own records show."""
    scope = Scope(transaction_id, where or [], dry_run, limit, key)
    _do(
        "close",
        url or order_admin_url(home),
        scope,
        {"operator": operator, "justification": reason, "evidence": evidence, "force": force},
        as_json,
    )


def actions(
    home: HomeOption,
    transaction_id: Annotated[str, typer.Argument(help="Only this transaction's.")] = "",
    limit: LimitOption = 50,
    after: AfterOption = "",
    url: AdminUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """List what operators did, and what they were refused, newest first."""
    from dockyard.tables import paged

    query = {"transaction": transaction_id, "page_size": str(limit), "page_token": after}
    page = ask(url or order_admin_url(home), "GET", "/v1/transactions/actions", params=query)
    answer(page, as_json, lambda: paged(_actions_table(page["actions"]), page))


@dataclass(frozen=True, slots=True)
class Scope:
    """Which transactions a verb is for: one, or those that fit a filter."""

    transaction_id: str
    where: list[str]
    dry_run: bool
    limit: int
    key: str


def _do(verb: str, base: str, scope: Scope, body: dict[str, Any], as_json: bool) -> None:
    if bool(scope.transaction_id) == bool(scope.where):
        raise typer.BadParameter("name one transaction, or say --where to find them")
    if scope.dry_run and not scope.where:
        raise typer.BadParameter("--dry-run is for --where")
    header = new_key(scope.key)
    if scope.where:
        do_many(verb, base, scope.where, body, header[KEY], scope.limit, scope.dry_run, as_json)
        return
    path = f"{_path(scope.transaction_id)}/{verb}"
    done = ask(base, "POST", path, json=body, headers=header)
    answer(done, as_json, lambda: _story(done["transaction"], [done["action"]]))


def _path(transaction_id: str) -> str:
    from urllib.parse import quote

    return f"/v1/transactions/{quote(transaction_id)}"


def _table(transactions: list[dict[str, Any]]) -> "Table":
    from dockyard.tables import Table

    table = Table("transaction", "coordination", "status", "for", "waits for", "may be skipped")
    for one in transactions:
        age, steps = f"{one['age_seconds']:.0f} s", ", ".join(one["skippable"])
        waits = one["reason"] or one["waits_for"]
        table.add_row(one["transaction_id"], one["coordination"], one["status"], age, waits, steps)
    return table


def _actions_table(done: list[dict[str, Any]]) -> "Table":
    from dockyard.tables import Table

    table = Table("time", "transaction", "action", "operator", "reason", "evidence", "the services' records", "outcome")
    for one in done:
        what = f"{one['action_type']} {one['step']}".strip() + " (forced)" * one["forced"]
        said = (one["operator"], one["justification"], one["evidence"], one["records"], one["outcome"])
        table.add_row(moment(one["at"]), one["transaction_id"], what, *said)
    return table


def _story(transaction: dict[str, Any], done: list[dict[str, Any]]) -> "RenderableType":
    from rich.console import Group

    from dockyard.tables import Line

    parts: list[RenderableType] = [_table([transaction])]
    if transaction["waits_for"]:
        parts.append(Line(f"waits for {transaction['waits_for']}", "yellow"))
    if done:
        parts.append(_actions_table(done))
    return Group(*parts)
