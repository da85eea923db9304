"""`dockyard rebuild-projection`."""

from collections.abc import Iterator, Mapping
from typing import Any

import typer

from dockyard.asking import AdminUrlOption, Declined, KeyOption, ask, new_key, order_admin_url
from dockyard.terminal import HomeOption, JsonOption, answer, complain, exits
from libs.kernel.errors import Unavailable

# One answer takes the order service a few seconds at most.
REQUEST_SECONDS = 30.0
# A service that is being restarted, or killed, is back before this.
SILENT_SECONDS_MAX = 60.0
RETRY_SECONDS = 0.25


def register(app: typer.Typer) -> None:
    app.command(name="rebuild-projection", epilog=exits("it is not finished, or another run is at it"))(rebuild_view)


def rebuild_view(home: HomeOption, key: KeyOption = "", url: AdminUrlOption = "", as_json: JsonOption = False) -> None:
    """Build what readers see of orders anew from their events, while they go on reading.

    The new view takes the old one's place once it is complete. Whatever ends this command before leaves the old one as
    it was, and the same command goes on with the work.
    """
    from libs.runtime.clock import SystemClock

    clock, began = SystemClock(), SystemClock().monotonic()
    for found in _steps(url or order_admin_url(home), new_key(key)):
        if not found["is_done"]:
            caught_up = found["position"] >= found["newest"]
            waits = ", and waits for whoever still reads the old view" if caught_up else ""
            complain(f"at event {found['position']:,} of {found['newest']:,}{waits}")
    seconds = round(clock.monotonic() - began, 1)
    answer({**found, "seconds": seconds}, as_json, lambda: _shown(found, seconds))


def _steps(base: str, header: Mapping[str, str]) -> Iterator[dict[str, Any]]:
    """Each answer until the work is done. Raises what a request does when nothing was answered yet, or for long."""
    from dockyard.local.waiting import pause
    from libs.runtime.clock import SystemClock

    clock = SystemClock()
    patient_until, is_done = clock.monotonic(), False
    while not is_done:
        try:
            found = ask(base, "POST", "/v1/projections/orders/rebuild", REQUEST_SECONDS, headers=header)
        except (Unavailable, Declined) as error:
            is_passing = isinstance(error, Unavailable) or error.details["status"] == "503"
            if not is_passing or clock.monotonic() > patient_until:
                raise
            pause(RETRY_SECONDS)
        else:
            patient_until, is_done = clock.monotonic() + SILENT_SECONDS_MAX, found["is_done"]
            yield found


def _shown(found: Mapping[str, Any], seconds: float) -> str:
    aside = found["quarantined_streams"]
    more = f"; {aside} orders cannot be read by this version, and are shown as far as they can" if aside else ""
    return f"the new view serves, up to event {found['position']:,}, after {seconds} s{more}"
