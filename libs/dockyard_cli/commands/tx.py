"""The `dockyard tx` commands, which let an operator inspect and resolve unfinished distributed transactions."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, Any

import typer

from dockyard_cli.api_client import (
    IDEMPOTENCY_KEY_HEADER,
    AdminUrlOption,
    AfterOption,
    IdempotencyKeyOption,
    LimitOption,
    idempotency_header,
    order_admin_url,
    request_json,
)
from dockyard_cli.bulk_admin_actions import WHERE_HELP, run_bulk_action
from dockyard_cli.options_and_output import HomeOption, JsonOption, format_timestamp, print_result

if TYPE_CHECKING:
    from rich.console import RenderableType

    from dockyard_cli.tables import ResponsiveTable


IdArgument = Annotated[str, typer.Argument(help="Transaction id: an order id, or ORDER/cancel/N for a cancellation.")]
OptionalIdArgument = Annotated[str, typer.Argument(help="Transaction id. Omit it to select transactions with --where.")]
WhereOption = Annotated[list[str] | None, typer.Option("--where", help=WHERE_HELP)]
DryRunOption = Annotated[bool, typer.Option("--dry-run", help="With --where: list the matches and change nothing.")]
BulkLimitOption = Annotated[int, typer.Option("--limit", min=1, help="With --where: maximum matches, oldest first.")]
ForceOption = Annotated[
    bool, typer.Option("--force", help="Proceed even if the services' records disagree. Recorded as forced.")
]
OperatorOption = Annotated[
    str, typer.Option("--operator", envvar="DOCKYARD_OPERATOR", help="Your name, recorded with the action.")
]
ReasonOption = Annotated[str, typer.Option("--reason", help="Reason for the action, recorded with it.")]
DEFAULT_BULK_LIMIT = 1000


def register(app: typer.Typer) -> None:
    transactions = typer.Typer(help="Inspect unfinished transactions and resolve parked ones.", no_args_is_help=True)
    transactions.command(name="list")(list_transactions)
    for command in (show, retry, skip, compensate, close, actions):
        transactions.command()(command)
    app.add_typer(transactions, name="tx")


def list_transactions(
    home: HomeOption,
    state: Annotated[str, typer.Option(help="Show only this state: running, compensating or parked.")] = "",
    limit: LimitOption = 50,
    after: AfterOption = "",
    url: AdminUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """List unfinished checkouts and cancellations, oldest first.

    Covers the distributed transactions of all coordination modes.
    """
    from dockyard_cli.tables import render_page

    query = {"state": state, "page_size": str(limit), "page_token": after}
    page = request_json(url or order_admin_url(home), "GET", "/v1/transactions", params=query)
    print_result(page, as_json, lambda: render_page(_transactions_table(page["transactions"]), page))


def show(home: HomeOption, transaction_id: IdArgument, url: AdminUrlOption = "", as_json: JsonOption = False) -> None:
    """Show the status of one checkout or cancellation.

    Includes what the transaction is waiting for, and the admin actions that operators have taken on it.
    """
    detail = request_json(url or order_admin_url(home), "GET", _transaction_path(transaction_id))
    print_result(detail, as_json, lambda: _render_transaction(detail["transaction"], detail["actions"]))


def retry(  # noqa: PLR0913, PLR0917  # (one parameter per CLI option)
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
    """Retry a transaction that is parked for an operator.

    A saga resumes at its stuck step. For a choreographed checkout, the participants retry their compensations.
    """
    scope = TransactionSelection(transaction_id, where or [], dry_run, limit, key)
    _apply_action(
        "retry", url or order_admin_url(home), scope, {"operator": operator, "justification": reason}, as_json
    )


def skip(  # noqa: PLR0913, PLR0917  # (one parameter per CLI option)
    home: HomeOption,
    operator: OperatorOption,
    reason: ReasonOption,
    evidence: Annotated[str, typer.Option(help="Evidence that the step was completed or compensated by other means.")],
    transaction_id: OptionalIdArgument = "",
    step: Annotated[str, typer.Option(help="Step to skip. Defaults to the step that is stuck.")] = "",
    force: ForceOption = False,
    key: IdempotencyKeyOption = "",
    where: WhereOption = None,
    dry_run: DryRunOption = False,
    limit: BulkLimitOption = DEFAULT_BULK_LIMIT,
    url: AdminUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """Skip the stuck step of a saga that is parked for an operator.

    Marks the step as completed, or as compensated if the saga is compensating, and sends no more commands for it. The
    request is rejected if the participant's records contradict this, unless you pass --force.
    """
    body = {"operator": operator, "justification": reason, "step": step, "evidence": evidence, "force": force}
    scope = TransactionSelection(transaction_id, where or [], dry_run, limit, key)
    _apply_action("skip", url or order_admin_url(home), scope, body, as_json)


def compensate(  # noqa: PLR0913, PLR0917  # (one parameter per CLI option)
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
    """Abort a pending order and compensate the checkout steps that have run."""
    scope = TransactionSelection(transaction_id, where or [], dry_run, limit, key)
    _apply_action(
        "compensate", url or order_admin_url(home), scope, {"operator": operator, "justification": reason}, as_json
    )


def close(  # noqa: PLR0913, PLR0917  # (one parameter per CLI option)
    home: HomeOption,
    operator: OperatorOption,
    reason: ReasonOption,
    transaction_id: OptionalIdArgument = "",
    evidence: Annotated[
        str, typer.Option(help="Evidence that no step is outstanding. Needed if the transaction has no coordinator.")
    ] = "",
    force: ForceOption = False,
    key: IdempotencyKeyOption = "",
    where: WhereOption = None,
    dry_run: DryRunOption = False,
    limit: BulkLimitOption = DEFAULT_BULK_LIMIT,
    url: AdminUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """Close a stuck checkout or cancellation without running its remaining steps.

    A pending order is rejected or cancelled. Unless you pass --force, the request is rejected if the saga log or the
    services' records show something left to complete or compensate.

    A choreographed or naive checkout needs --evidence, and a choreographed one must be aborted first with `dockyard tx
    compensate`.
    """
    scope = TransactionSelection(transaction_id, where or [], dry_run, limit, key)
    _apply_action(
        "close",
        url or order_admin_url(home),
        scope,
        {"operator": operator, "justification": reason, "evidence": evidence, "force": force},
        as_json,
    )


def actions(
    home: HomeOption,
    transaction_id: Annotated[str, typer.Argument(help="Show only the actions on this transaction.")] = "",
    limit: LimitOption = 50,
    after: AfterOption = "",
    url: AdminUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """List operators' admin actions on transactions, newest first.

    The actions are retry, skip, compensate and close. Rejected attempts are listed too.
    """
    from dockyard_cli.tables import render_page

    query = {"transaction": transaction_id, "page_size": str(limit), "page_token": after}
    page = request_json(url or order_admin_url(home), "GET", "/v1/transactions/actions", params=query)
    print_result(page, as_json, lambda: render_page(_actions_table(page["actions"]), page))


@dataclass(frozen=True, slots=True)
class TransactionSelection:
    """The CLI arguments that select the transactions for an admin action: one id, or `--where` filters."""

    transaction_id: str
    where: list[str]
    dry_run: bool
    limit: int
    key: str


def _apply_action(
    action_type: str, base_url: str, scope: TransactionSelection, body: dict[str, Any], as_json: bool
) -> None:
    if bool(scope.transaction_id) == bool(scope.where):
        raise typer.BadParameter("pass either a transaction id or --where")
    if scope.dry_run and not scope.where:
        raise typer.BadParameter("--dry-run requires --where")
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


def _transactions_table(transactions: list[dict[str, Any]]) -> "ResponsiveTable":
    from dockyard_cli.tables import ResponsiveTable

    table = ResponsiveTable("transaction", "coordination", "status", "age", "reason or next step", "skippable steps")
    for tx in transactions:
        age, steps = f"{tx['age_seconds']:.0f} s", ", ".join(tx["skippable"])
        blocker = tx["reason"] or tx["waits_for"]
        table.add_row(tx["transaction_id"], tx["coordination"], tx["status"], age, blocker, steps)
    return table


def _actions_table(entries: list[dict[str, Any]]) -> "ResponsiveTable":
    from dockyard_cli.tables import ResponsiveTable

    table = ResponsiveTable(
        "time", "transaction", "action", "operator", "reason", "evidence", "service records", "outcome"
    )
    for action in entries:
        label = f"{action['action_type']} {action['step']}".strip() + " (forced)" * action["forced"]
        cells = (action["operator"], action["justification"], action["evidence"], action["records"], action["outcome"])
        table.add_row(format_timestamp(action["at"]), action["transaction_id"], label, *cells)
    return table


def _render_transaction(transaction: dict[str, Any], entries: list[dict[str, Any]]) -> "RenderableType":
    from rich.console import Group

    from dockyard_cli.tables import PlainTextLine

    parts: list[RenderableType] = [_transactions_table([transaction])]
    if transaction["waits_for"]:
        parts.append(PlainTextLine(f"waiting for {transaction['waits_for']}", "yellow"))
    if entries:
        parts.append(_actions_table(entries))
    return Group(*parts)
