"""`dockyard rebuild-projection`."""

from collections.abc import Iterator, Mapping
from typing import Any

import typer

from dockyard.api_client import (
    AdminUrlOption,
    ApiError,
    IdempotencyKeyOption,
    idempotency_header,
    order_admin_url,
    request_json,
)
from dockyard.terminal import HomeOption, JsonOption, exit_codes_help, print_result, print_stderr
from libs.kernel.errors import UnavailableError

# One answer takes the order service a few seconds at most.
REQUEST_TIMEOUT_SECONDS = 30.0
# A service that is being restarted, or killed, is back before this.
OUTAGE_SECONDS_MAX = 60.0
RETRY_DELAY_SECONDS = 0.25


def register(app: typer.Typer) -> None:
    app.command(name="rebuild-projection", epilog=exit_codes_help("it is not finished, or another run is at it"))(
        rebuild_view
    )


def rebuild_view(
    home: HomeOption, key: IdempotencyKeyOption = "", url: AdminUrlOption = "", as_json: JsonOption = False
) -> None:
    """Build what readers see of orders anew from their events, while they go on reading.

    The new view takes the old one's place once it is complete. Whatever ends this command before leaves the old one as
    it was, and the same command goes on with the work.
    """
    from libs.runtime.clock import SystemClock

    clock, started_at = SystemClock(), SystemClock().monotonic()
    for progress in _poll_rebuild(url or order_admin_url(home), idempotency_header(key)):
        if not progress["is_done"]:
            caught_up = progress["position"] >= progress["newest"]
            suffix = ", and waits for whoever still reads the old view" if caught_up else ""
            print_stderr(f"at event {progress['position']:,} of {progress['newest']:,}{suffix}")
    seconds = round(clock.monotonic() - started_at, 1)
    print_result({**progress, "seconds": seconds}, as_json, lambda: _render(progress, seconds))


def _poll_rebuild(base_url: str, header: Mapping[str, str]) -> Iterator[dict[str, Any]]:
    """Each answer until the work is done. Raises what a request does when nothing was answered yet, or for long."""
    from dockyard.local.polling import pause
    from libs.runtime.clock import SystemClock

    clock = SystemClock()
    deadline, is_done = clock.monotonic(), False
    while not is_done:
        try:
            progress = request_json(
                base_url, "POST", "/v1/projections/orders/rebuild", REQUEST_TIMEOUT_SECONDS, headers=header
            )
        except (UnavailableError, ApiError) as error:
            is_transient = isinstance(error, UnavailableError) or error.details["status"] == "503"
            if not is_transient or clock.monotonic() > deadline:
                raise
            pause(RETRY_DELAY_SECONDS)
        else:
            deadline, is_done = clock.monotonic() + OUTAGE_SECONDS_MAX, progress["is_done"]
            yield progress


def _render(progress: Mapping[str, Any], seconds: float) -> str:
    quarantined = progress["quarantined_streams"]
    suffix = (
        f"; {quarantined} orders cannot be read by this version, and are shown as far as they can"
        if quarantined
        else ""
    )
    return f"the new view serves, up to event {progress['position']:,}, after {seconds} s{suffix}"
