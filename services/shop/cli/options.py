"""Options, sign-in and formatting that several of the shop's commands share."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from dockyard_cli import HostEnvironmentError, auth_headers_at, find_platform, request_json

if TYPE_CHECKING:
    from dockyard_cli import PlatformOptions

PlotOption = Annotated[
    Path | None, typer.Option(dir_okay=False, help="Save a chart to this PNG file (needs matplotlib).")
]


@dataclass(frozen=True, slots=True)
class SignedInClient:
    """A client of one service's REST API that sends a user's token with every request."""

    url: str
    auth_headers: Mapping[str, str] = field(repr=False)

    def request(
        self, method: str, path: str, *, headers: Mapping[str, str] | None = None, **options: Any
    ) -> dict[str, Any]:
        """Send one request and return the JSON response. `options` are passed to `request_json`."""
        return request_json(self.url, method, path, headers={**self.auth_headers, **(headers or {})}, **options)


def sign_in(home: Path, service: str, *, subject: str = "", scope: str = "", url: str = "") -> SignedInClient:
    """Return a client of a service, with a token from the platform's development key or from `DOCKYARD_TOKEN`.

    Args:
        home: The platform's data directory or target file.
        service: The service's name.
        subject: The user's id. Defaults to the operating system user's name.
        scope: The staff scope that the command needs. A customer needs none.
        url: The service's URL. Defaults to the platform's. Any other server gets no development token.
    """
    if url:
        return SignedInClient(url, auth_headers_at(home, url, subject, *scope.split()))
    platform = find_platform(home)
    return SignedInClient(platform.urls[service], platform.auth_headers(subject, *scope.split()))


def load_plotter(module: str) -> Callable[[Any, Path], None]:
    """Import a plot module and return its `save_chart` function, which plots a result to a file.

    Call this before a long measurement, so that a missing dependency is reported at the start.

    Raises:
        HostEnvironmentError: If Matplotlib is not installed.
    """
    try:
        save_chart: Callable[[Any, Path], None] = import_module(module).save_chart
    except ModuleNotFoundError as error:
        raise HostEnvironmentError(f"--plot requires {error.name}: run `pip install matplotlib`") from None
    return save_chart


def format_money(amount: Mapping[str, Any]) -> str:
    """Format a money object from an API response for display, such as `49.99 EUR`."""
    from shop.money import Money

    return str(Money(amount["minor_units"], amount["currency"]))


def with_naive_allowed(options: "PlatformOptions") -> "PlatformOptions":
    """Return a copy of the startup options in which the order service accepts orders in naive mode."""
    return options.with_settings("order", allow_naive=True)
