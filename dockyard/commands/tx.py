"""`dockyard tx list`, `show`, `actions`, and an operator's verbs: `retry`, `skip`, `compensate`, `close`."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, Any

import typer

from dockyard import dead_letters
from dockyard.api_client import (
    IDEMPOTENCY_KEY_HEADER,
    AdminUrlOption,
    AfterOption,
    IdempotencyKeyOption,
    LimitOption,
    idempotency_header,
    order_admin_url,
    request_json,
)
from dockyard.bulk_actions import WHERE_HELP, run_bulk_action
from dockyard.terminal import HomeOption, JsonOption, format_timestamp, print_result

if TYPE_CHECKING:
    from rich.console import RenderableType

    from dockyard.tables import Table


IdArgument = Annotated[str, typer.Argument(help="The transaction's id: the order's, or ORDER/cancel/N.")]
OptionalIdArgument = Annotated[str, typer.Argument(help="The transaction's id; without it --where says which.")]
WhereOption = Annotated[list[str] | None, typer.Option("--where", help=WHERE_HELP)]
DryRunOption = Annotated[bool, typer.Option("--dry-run", help="With --where: only list what it would be done to.")]
BulkLimitOption = Annotated[int, typer.Option("--limit", min=1, help="With --where: at most so many, oldest first.")]
ForceOption = Annotated[bool, typer.Option("--force", help="Whatever the services' records say; kept as forced.")]
OperatorOption = Annotated[
    str, typer.Option("--operator", envvar="DOCKYARD_OPERATOR", help="Who you are; kept with what you do.")
]
ReasonOption = Annotated[str, typer.Option("--reason", help="Why; kept with what you do.")]
DEFAULT_BULK_LIMIT = 1000


def register(app: typer.Typer) -> None:
    transactions = typer.Typer(
        help="See transactions that have not ended, and help those that are parked.", no_args_is_help=True
    )
    transactions.command(name="list")(list_transactions)
    for command in (show, retry, skip, compensate, close, actions):
        transactions.command()(command)
    app.add_typer(transactions, name="tx")
    app.add_typer(dead_letters.create_app(), name="dead-letters")


def list_transactions(
    home: HomeOption,
    state: Annotated[str, typer.Option(help="Only running, compensating or parked ones.")] = "",
    limit: LimitOption = 50,
    after: AfterOption = "",
    url: AdminUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """List transactions of every style that have not ended, oldest first."""
    from dockyard.tables import render_page

    query = {"state": state, "page_size": str(limit), "page_token": after}
    page = request_json(url or order_admin_url(home), "GET", "/v1/transactions", params=query)
    print_result(page, as_json, lambda: render_page(_transactions_table(page["transactions"]), page))


def show(home: HomeOption, transaction_id: IdArgument, url: AdminUrlOption = "", as_json: JsonOption = False) -> None:
    """Show one transaction, what it waits for, and what operators did to it."""
    detail = request_json(url or order_admin_url(home), "GET", _transaction_path(transaction_id))
    print_result(detail, as_json, lambda: _render_transaction(detail["transaction"], detail["actions"]))


def retry(  # noqa: PLR0913, PLR0917  (who, why, and for which)
    home: HomeOption,
    operator: OperatorOption,
    reason: ReasonOption,
    transaction_id: OptionalIdArgument = "",
    key: IdempotencyKeyOption = "",
    where: WhereOption = None,
    dry_run: DryRunOption = False,
    limit: BulkLimitOption = DEFAULT_BULK_LIMIT,
    url: AdminUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """Let a parked transaction try again."""
    scope = ActionScope(transaction_id, where or [], dry_run, limit, key)
    _apply_action(
        "retry", url or order_admin_url(home), scope, {"operator": operator, "justification": reason}, as_json
    )


def skip(  # noqa: PLR0913, PLR0917  (what is kept of it)
    home: HomeOption,
    operator: OperatorOption,
    reason: ReasonOption,
    evidence: Annotated[str, typer.Option(help="What shows that the step was done, or undone; it is checked.")],
    transaction_id: OptionalIdArgument = "",
    step: Annotated[str, typer.Option(help="Which step; by default the one it is stuck at.")] = "",
    force: ForceOption = False,
    key: IdempotencyKeyOption = "",
    where: WhereOption = None,
    dry_run: DryRunOption = False,
    limit: BulkLimitOption = DEFAULT_BULK_LIMIT,
    url: AdminUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """Take a step as done, or as undone when it goes back, on a proof; nothing is sent for it any more."""
    body = {"operator": operator, "justification": reason, "step": step, "evidence": evidence, "force": force}
    scope = ActionScope(transaction_id, where or [], dry_run, limit, key)
    _apply_action("skip", url or order_admin_url(home), scope, body, as_json)


def compensate(  # noqa: PLR0913, PLR0917  (who, why, and for which)
    home: HomeOption,
    operator: OperatorOption,
    reason: ReasonOption,
    transaction_id: OptionalIdArgument = "",
    key: IdempotencyKeyOption = "",
    where: WhereOption = None,
    dry_run: DryRunOption = False,
    limit: BulkLimitOption = DEFAULT_BULK_LIMIT,
    url: AdminUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """Take a pending order back, whatever its checkout has done so far."""
    scope = ActionScope(transaction_id, where or [], dry_run, limit, key)
    _apply_action(
        "compensate", url or order_admin_url(home), scope, {"operator": operator, "justification": reason}, as_json
    )


def close(  # noqa: PLR0913, PLR0917  (what is kept of it)
    home: HomeOption,
    operator: OperatorOption,
    reason: ReasonOption,
    transaction_id: OptionalIdArgument = "",
    evidence: Annotated[str, typer.Option(help="What shows that nothing is owed, where no coordinator knows.")] = "",
    force: ForceOption = False,
    key: IdempotencyKeyOption = "",
    where: WhereOption = None,
    dry_run: DryRunOption = False,
    limit: BulkLimitOption = DEFAULT_BULK_LIMIT,
    url: AdminUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """End a parked transaction of which nothing is owed any more, as the services' own records show."""
    scope = ActionScope(transaction_id, where or [], dry_run, limit, key)
    _apply_action(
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
    from dockyard.tables import render_page

    query = {"transaction": transaction_id, "page_size": str(limit), "page_token": after}
    page = request_json(url or order_admin_url(home), "GET", "/v1/transactions/actions", params=query)
    print_result(page, as_json, lambda: render_page(_actions_table(page["actions"]), page))


@dataclass(frozen=True, slots=True)
class ActionScope:
    """Which transactions a verb is for: one, or those that fit a filter."""

    transaction_id: str
    where: list[str]
    dry_run: bool
    limit: int
    key: str


def _apply_action(action_type: str, base_url: str, scope: ActionScope, body: dict[str, Any], as_json: bool) -> None:
    if bool(scope.transaction_id) == bool(scope.where):
        raise typer.BadParameter("name one transaction, or say --where to find them")
    if scope.dry_run and not scope.where:
        raise typer.BadParameter("--dry-run is for --where")
    header = idempotency_header(scope.key)
    if scope.where:
        run_bulk_action(
            action_type,
            base_url,
            scope.where,
            body,
            header[IDEMPOTENCY_KEY_HEADER],
            scope.limit,
            scope.dry_run,
            as_json,
        )
        return
    path = f"{_transaction_path(scope.transaction_id)}/{action_type}"
    response = request_json(base_url, "POST", path, json=body, headers=header)
    print_result(response, as_json, lambda: _render_transaction(response["transaction"], [response["action"]]))


def _transaction_path(transaction_id: str) -> str:
    from urllib.parse import quote

    return f"/v1/transactions/{quote(transaction_id)}"


def _transactions_table(transactions: list[dict[str, Any]]) -> "Table":
    from dockyard.tables import Table

    table = Table("transaction", "coordination", "status", "for", "waits for", "may be skipped")
    for tx in transactions:
        age, steps = f"{tx['age_seconds']:.0f} s", ", ".join(tx["skippable"])
        blocker = tx["reason"] or tx["waits_for"]
        table.add_row(tx["transaction_id"], tx["coordination"], tx["status"], age, blocker, steps)
    return table


def _actions_table(entries: list[dict[str, Any]]) -> "Table":
    from dockyard.tables import Table

    table = Table("time", "transaction", "action", "operator", "reason", "evidence", "the services' records", "outcome")
    for action in entries:
        label = f"{action['action_type']} {action['step']}".strip() + " (forced)" * action["forced"]
        cells = (action["operator"], action["justification"], action["evidence"], action["records"], action["outcome"])
        table.add_row(format_timestamp(action["at"]), action["transaction_id"], label, *cells)
    return table


def _render_transaction(transaction: dict[str, Any], entries: list[dict[str, Any]]) -> "RenderableType":
    from rich.console import Group

    from dockyard.tables import TextLine

    parts: list[RenderableType] = [_transactions_table([transaction])]
    if transaction["waits_for"]:
        parts.append(TextLine(f"waits for {transaction['waits_for']}", "yellow"))
    if entries:
        parts.append(_actions_table(entries))
    return Group(*parts)
