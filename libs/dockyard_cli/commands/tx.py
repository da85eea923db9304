"""The `dockyard tx` commands, which let an operator inspect and resolve unfinished distributed transactions."""

import json
from collections.abc import Sequence
from typing import Annotated, Any

import typer
from rich.console import Group, RenderableType

from dockyard_cli.admin_api import (
    TRANSACTIONS_PATH,
    VERSIONS_PATH,
    AdminApi,
    StateFilter,
    aggregate_path,
    fetch_page,
    find_coordinators,
    find_owner,
    list_changes,
    parse_object,
    resolve_transaction_id,
    transaction_path,
)
from dockyard_cli.bulk_admin_actions import (
    DEFAULT_BULK_LIMIT,
    WHERE_HELP,
    BulkLimitOption,
    DryRunOption,
    TransactionSelection,
    check_selection,
    run_bulk_action,
)
from dockyard_cli.options_and_output import (
    EXIT_PENDING,
    HomeOption,
    JsonOption,
    exit_codes_help,
    format_duration,
    format_timestamp,
    print_result,
    print_stderr,
)
from dockyard_cli.system import System, find_file
from dockyard_cli.tables import ResponsiveTable, render_page
lazy from dockyard_cli.api_client import (
    AdminUrlOption,
    AfterOption,
    IdempotencyKeyOption,
    LimitOption,
    idempotency_header,
)
lazy from dockyard_cli.timelines import render_timeline

IdArgument = Annotated[
    str | None,
    typer.Argument(help="Transaction id, or the start of one. Defaults to the last transaction."),
]
# An operator's action has no default, because it cannot be reversed.
OptionalIdArgument = Annotated[
    str,
    typer.Argument(
        help="Transaction id, or the start of one. Omit it to select transactions with --where."
    ),
]
WhereOption = Annotated[list[str] | None, typer.Option("--where", help=WHERE_HELP)]
ForceOption = Annotated[
    bool,
    typer.Option(
        "--force", help="Proceed even if the services' records disagree. Recorded as forced."
    ),
]
ReasonOption = Annotated[
    str, typer.Option("--reason", help="Reason for the action, recorded with it.")
]
SIGNAL_EXIT_CODES = exit_codes_help(
    "the signal is too late or was refused",
    pending="the signal is kept, because the saga has not reached the wait",
)


def register(app: typer.Typer) -> None:
    transactions = typer.Typer(
        help="Inspect unfinished transactions and resolve parked ones.", no_args_is_help=True
    )
    transactions.command(name="list")(list_transactions)
    for command in (versions, show, events, signal, retry, skip, compensate, close, actions):
        epilog = SIGNAL_EXIT_CODES if command is signal else None
        transactions.command(epilog=epilog)(command)
    app.add_typer(transactions, name="tx")


def list_transactions(  # noqa: PLR0913, PLR0917  (one parameter per CLI option)
    home: HomeOption,
    state: Annotated[
        StateFilter | None,
        typer.Option(
            metavar="STATE",
            help="running, waiting, compensating, parked, unfinished, completed, compensated or all.",
        ),
    ] = None,
    kind: Annotated[str, typer.Option(help="Show only this kind, such as a saga's name.")] = "",
    business_key: Annotated[
        str, typer.Option(help="Show only the sagas with this business key.")
    ] = "",
    newest: Annotated[
        bool, typer.Option("--newest", help="Start with the newest transaction.")
    ] = False,
    limit: LimitOption = 50,
    after: AfterOption = "",
    url: AdminUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """List distributed transactions. By default, lists the unfinished ones except waiting sagas, oldest first.

    Asks every service that is a coordinator.
    """
    if business_key and not state:
        state = "all"
    query = {
        "state": state or "",
        "kind": kind,
        "newest_first": str(newest),
        "page_size": str(limit),
        "page_token": after,
        "business_key": business_key,
    }

    coordinators = find_coordinators(home, url)
    page = fetch_page(coordinators, TRANSACTIONS_PATH, "transactions", query)
    rows = page["transactions"]
    has_waiting = not state and not as_json and _has_waiting_sagas(coordinators, kind)

    nothing = "no transactions" if state == "all" else f"no {state or 'unfinished'} transactions"
    if has_waiting:
        nothing += " except waiting sagas"

    print_result(
        page, as_json, lambda: render_page(_transactions_table(rows), page) if rows else nothing
    )
    if has_waiting:
        print_stderr("to list the waiting sagas, add --state waiting")


def versions(home: HomeOption, url: AdminUrlOption = "", as_json: JsonOption = False) -> None:
    """Count the unfinished sagas by version, including parked and waiting ones.

    A version that is not listed can be removed from the code, once no replica starts it. The last column says why the
    replica that responded cannot run a version's sagas.
    """
    coordinators = find_coordinators(home, url)
    rows = [row for api in coordinators for row in api.get(VERSIONS_PATH)["versions"]]
    print_result(
        {"versions": rows},
        as_json,
        lambda: _versions_table(rows) if rows else "no unfinished sagas",
    )


def show(
    home: HomeOption,
    transaction_id: IdArgument = None,
    url: AdminUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """Show a transaction and its timeline across all services.

    Includes the resources that were held for it, what it is waiting for, and the actions that operators have taken.
    """
    api, transaction_id = _locate(find_coordinators(home, url), transaction_id)
    path = transaction_path(transaction_id)
    detail = api.get(path)
    timeline = api.get(f"{path}/timeline")

    print_result(
        {**detail, "timeline": timeline},
        as_json,
        lambda: _render_transaction(detail["transaction"], detail["actions"], timeline),
    )


def events(
    home: HomeOption,
    transaction_id: IdArgument = None,
    url: AdminUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """Show the events of the aggregate that has a transaction's id, and how each changed its state."""
    api, transaction_id = _locate(find_coordinators(home, url), transaction_id)
    history = api.get(aggregate_path(transaction_id))
    print_result(history, as_json, lambda: _events_table(history["versions"]))


def signal(
    home: HomeOption,
    transaction_id: Annotated[str, typer.Argument(help="Transaction id, or the start of one.")],
    value: Annotated[
        str, typer.Argument(metavar="JSON", help="The signal, as a JSON object of its fields.")
    ],
    reason: ReasonOption,
    step: Annotated[
        str, typer.Option(help="The wait to signal. Needed if the saga has several.")
    ] = "",
    key: IdempotencyKeyOption = "",
    url: AdminUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """Send a signal to a saga's wait, such as an approval.

    The outcome is accepted, duplicate (an equal signal came before), or kept (the saga has not reached the wait). The
    signal is too late if the wait's timeout, an abort or a different signal came first.
    """
    body = {"justification": reason, "step": step, "signal": parse_object(value, "signal")}
    api, transaction_id = _locate(find_coordinators(home, url), transaction_id)
    response = api.post(f"{transaction_path(transaction_id)}/signal", body, idempotency_header(key))

    print_result(
        response,
        as_json,
        lambda: _render_transaction(response["transaction"], [response["action"]]),
    )

    if response["action"]["outcome"] == "kept":
        raise typer.Exit(EXIT_PENDING)


def retry(  # noqa: PLR0913, PLR0917  # (one parameter per CLI option)
    home: HomeOption,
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

    A saga resumes at its stuck step.
    """
    scope = TransactionSelection(transaction_id, where or [], dry_run, limit, key)
    _apply_action("retry", find_coordinators(home, url), scope, {"justification": reason}, as_json)


def skip(  # noqa: PLR0913, PLR0917  # (one parameter per CLI option)
    home: HomeOption,
    reason: ReasonOption,
    evidence: Annotated[
        str,
        typer.Option(help="Evidence that the step was completed or compensated by other means."),
    ],
    transaction_id: OptionalIdArgument = "",
    step: Annotated[
        str, typer.Option(help="Step to skip. Defaults to the step that is stuck.")
    ] = "",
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
    body = {"justification": reason, "step": step, "evidence": evidence, "force": force}
    scope = TransactionSelection(transaction_id, where or [], dry_run, limit, key)
    _apply_action("skip", find_coordinators(home, url), scope, body, as_json)


def compensate(  # noqa: PLR0913, PLR0917  # (one parameter per CLI option)
    home: HomeOption,
    reason: ReasonOption,
    transaction_id: OptionalIdArgument = "",
    key: IdempotencyKeyOption = "",
    where: WhereOption = None,
    dry_run: DryRunOption = False,
    limit: BulkLimitOption = DEFAULT_BULK_LIMIT,
    url: AdminUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """Abort a transaction that has not passed its pivot, and compensate the steps that have run.

    A waiting saga stops waiting at once. --where selects waiting sagas only with status=waiting.
    """
    scope = TransactionSelection(transaction_id, where or [], dry_run, limit, key)
    body = {"justification": reason}
    _apply_action("compensate", find_coordinators(home, url), scope, body, as_json)


def close(  # noqa: PLR0913, PLR0917  # (one parameter per CLI option)
    home: HomeOption,
    reason: ReasonOption,
    transaction_id: OptionalIdArgument = "",
    evidence: Annotated[
        str,
        typer.Option(
            help="Evidence that no step is outstanding. Needed if the transaction has no saga log."
        ),
    ] = "",
    force: ForceOption = False,
    key: IdempotencyKeyOption = "",
    where: WhereOption = None,
    dry_run: DryRunOption = False,
    limit: BulkLimitOption = DEFAULT_BULK_LIMIT,
    url: AdminUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """Close a stuck transaction without running its remaining steps.

    Unless you pass --force, the request is rejected if the saga log or the services' records show something left to
    complete or compensate. A transaction without a saga log needs --evidence, and may have to be aborted first with
    `dockyard tx compensate`.
    """
    scope = TransactionSelection(transaction_id, where or [], dry_run, limit, key)
    body = {"justification": reason, "evidence": evidence, "force": force}
    _apply_action("close", find_coordinators(home, url), scope, body, as_json)


def actions(
    home: HomeOption,
    transaction_id: Annotated[
        str, typer.Argument(help="Show only the actions on this transaction.")
    ] = "",
    limit: LimitOption = 50,
    after: AfterOption = "",
    url: AdminUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """List operators' admin actions on transactions, newest first.

    The actions are signal, retry, skip, compensate and close. Rejected attempts are listed too.
    """
    coordinators = find_coordinators(home, url)
    if transaction_id:
        transaction_id = resolve_transaction_id(coordinators, transaction_id)

    query = {"transaction": transaction_id, "page_size": str(limit), "page_token": after}
    page = fetch_page(coordinators, f"{TRANSACTIONS_PATH}/actions", "actions", query)
    print_result(page, as_json, lambda: render_page(_actions_table(page["actions"]), page))


def _locate(coordinators: Sequence[AdminApi], typed: str | None) -> tuple[AdminApi, str]:
    """Return the coordinator and the whole id of the transaction that the user means."""
    transaction_id = resolve_transaction_id(coordinators, typed)
    return find_owner(coordinators, transaction_id), transaction_id


def _apply_action(
    action_type: str,
    coordinators: Sequence[AdminApi],
    scope: TransactionSelection,
    body: dict[str, Any],
    as_json: bool,
) -> None:
    check_selection("transaction", scope.transaction_id, scope.where, dry_run=scope.dry_run)

    if scope.where:
        run_bulk_action(action_type, coordinators, scope, body, as_json)
        return

    api, transaction_id = _locate(coordinators, scope.transaction_id)
    path = f"{transaction_path(transaction_id)}/{action_type}"
    response = api.post(path, body, idempotency_header(scope.key))
    print_result(
        response,
        as_json,
        lambda: _render_transaction(response["transaction"], [response["action"]]),
    )


def _has_waiting_sagas(coordinators: Sequence[AdminApi], kind: str) -> bool:
    query = {"state": "waiting", "kind": kind, "page_size": "1"}
    return any(api.get(TRANSACTIONS_PATH, query)["transactions"] for api in coordinators)


def _transactions_table(transactions: list[dict[str, Any]]) -> ResponsiveTable:
    table = ResponsiveTable(
        "transaction", "kind", "state", "idle", "reason or next step", "skippable steps"
    )
    for tx in transactions:
        idle = format_duration(tx["age_seconds"])
        steps = ", ".join(tx["skippable"])
        blocker = tx["failure"] if tx["status"] == "ended" else tx["reason"] or tx["waits_for"]
        kind = f"{tx['kind']} v{tx['version']}" if tx["version"] else tx["kind"]
        if tx["business_key"]:
            kind += f" for {tx['business_key']}"

        table.add_row(tx["transaction_id"], kind, tx["state"], idle, blocker, steps)
    return table


def _versions_table(rows: list[dict[str, Any]]) -> ResponsiveTable:
    table = ResponsiveTable(
        "kind", "version", "unfinished", "parked", "waiting", "oldest started", "cannot run because"
    )
    for row in rows:
        numbers = (str(row.get(name, 0)) for name in ("version", "unfinished", "parked", "waiting"))
        table.add_row(
            row["kind"],
            *numbers,
            format_timestamp(row["oldest_started_at"]),
            "; ".join(row["differences"]),
        )
    return table


def _events_table(versions: list[dict[str, Any]]) -> ResponsiveTable:
    table = ResponsiveTable("version", "recorded", "event", "changed state")
    if find_file() is not None:
        versions = System.find().load_plugin().to_display(versions)

    for version, changed in zip(versions, list_changes(versions), strict=True):
        changes = ", ".join(
            f"{name}: {json.dumps(version['state'][name], ensure_ascii=False)}" for name in changed
        )
        table.add_row(
            str(version["version"]),
            format_timestamp(version["recorded_at"]),
            version["type"],
            changes,
        )
    return table


def _actions_table(entries: list[dict[str, Any]]) -> ResponsiveTable:
    table = ResponsiveTable(
        "time",
        "transaction",
        "action",
        "operator",
        "reason",
        "evidence",
        "service records",
        "outcome",
    )
    for action in entries:
        label = f"{action['action_type']} {action['step']}".strip()
        if action["forced"]:
            label += " (forced)"

        table.add_row(
            format_timestamp(action["at"]),
            action["transaction_id"],
            label,
            action["operator"],
            action["justification"],
            action["evidence"],
            action["records"],
            action["outcome"],
        )
    return table


def _render_transaction(
    transaction: dict[str, Any],
    entries: list[dict[str, Any]],
    timeline: dict[str, Any] | None = None,
) -> RenderableType:
    parts: list[RenderableType] = [_transactions_table([transaction])]
    if timeline is not None:
        parts += ["", render_timeline(timeline, transaction["transaction_id"], timeline["kind"])]
    if entries:
        parts += ["", _actions_table(entries)]
    return Group(*parts)
