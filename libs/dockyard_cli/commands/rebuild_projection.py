"""The `dockyard rebuild-projection` command, which rebuilds a CQRS read model from its events."""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Annotated, Any
from urllib.parse import quote

import typer

from dockyard.errors import InvalidRequestError, UnavailableError
from dockyard_cli.options_and_output import (
    HomeOption,
    JsonOption,
    exit_codes_help,
    print_result,
    print_stderr,
)
lazy from dockyard.clock import SystemClock
lazy from dockyard_cli.admin_api import PROJECTIONS_PATH, AdminApi, admin_api_at, discover_services
lazy from dockyard_cli.api_client import (
    AdminUrlOption,
    ApiResponseError,
    IdempotencyKeyOption,
    idempotency_header,
)
lazy from dockyard_cli.local.polling import pause

# A service responds to each rebuild request within a few seconds.
REQUEST_TIMEOUT_SECONDS = 30.0
# Long enough for a restarted or killed service to recover.
MAX_OUTAGE_SECONDS = 60.0
RETRY_DELAY_SECONDS = 0.25


def register(app: typer.Typer) -> None:
    epilog = exit_codes_help("not finished, refused, or another is running")
    app.command(name="rebuild-projection", epilog=epilog)(rebuild_projection)


def rebuild_projection(
    home: HomeOption,
    name: Annotated[
        str, typer.Argument(help="Name of the projection. Omit it if there is only one.")
    ] = "",
    force: Annotated[
        bool, typer.Option("--force", help="Replace the read model even with an incomplete one.")
    ] = False,
    key: IdempotencyKeyOption = "",
    url: AdminUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """Rebuild a read model from events, without downtime.

    Queries use the old read model until the new one is complete. An interrupted rebuild resumes only if you run it
    again with the same `--idempotency-key`. Do not reuse a key after a release that changes the projection.
    """
    api, name = _find_projection(home, url, name)

    path = f"{PROJECTIONS_PATH}/{quote(name)}/rebuild"
    if force:
        path += "?force=true"

    clock = SystemClock()
    started_at = clock.monotonic()
    for progress in _poll_rebuild(api, path, idempotency_header(key)):
        if not progress["is_done"]:
            caught_up = progress["position"] >= progress["newest"]
            suffix = "; waiting for queries on the old read model to finish" if caught_up else ""
            print_stderr(
                f"rebuilding: event {progress['position']:,} of {progress['newest']:,}{suffix}"
            )

    seconds = round(clock.monotonic() - started_at, 1)
    print_result({**progress, "seconds": seconds}, as_json, lambda: _render(progress, seconds))


def _find_projection(home: Path, url: str, name: str) -> tuple[AdminApi, str]:
    """Return the admin API of the service that has the named projection, or the only projection, and its name."""
    if url:
        api = admin_api_at(home, url)
        lists = {api: api.get(PROJECTIONS_PATH)}
    else:
        lists = discover_services(home, PROJECTIONS_PATH, "a projection")

    found = [(api, item["name"]) for api, page in lists.items() for item in page["projections"]]
    matches = [(api, projection) for api, projection in found if name in ("", projection)]
    if len(matches) != 1:
        choices = ", ".join(f"`{projection} --url {api.url}`" for api, projection in found)
        raise InvalidRequestError(f"choose one of these projections: {choices}")

    return matches[0]


def _poll_rebuild(api: AdminApi, path: str, header: Mapping[str, str]) -> Iterator[dict[str, Any]]:
    """Repeat the request to rebuild a read model until it is done, and yield each progress response.

    After the first successful response, an unavailable service is retried for up to `MAX_OUTAGE_SECONDS`.
    """
    clock = SystemClock()
    deadline = clock.monotonic()
    is_done = False

    while not is_done:
        try:
            progress = api.post(path, None, header, REQUEST_TIMEOUT_SECONDS)
        except (UnavailableError, ApiResponseError) as error:
            is_transient = isinstance(error, UnavailableError) or error.details["status"] == "503"
            if not is_transient or clock.monotonic() > deadline:
                raise
            pause(RETRY_DELAY_SECONDS)
        else:
            deadline = clock.monotonic() + MAX_OUTAGE_SECONDS
            is_done = progress["is_done"]
            yield progress


def _render(progress: Mapping[str, Any], seconds: float) -> str:
    text = f"rebuilt the read model up to event {progress['position']:,} in {seconds} s"
    if quarantined := progress["quarantined_streams"]:
        text += f"; {quarantined} streams have events that this version cannot read, and may be out of date"
    return text
