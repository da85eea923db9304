"""Sign-in, parsing and formatting that several of the shop's CLI commands share."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import typer

lazy from dockyard_cli import auth_headers_at, find_platform, request_json, request_json_and_headers
lazy from shop.money import Money

# How much longer than its `Prefer: wait` a request may take.
RESPONSE_MARGIN_SECONDS = 10


@dataclass(frozen=True, slots=True)
class SignedInClient:
    """A client of one service's REST API that sends a user's token with every request."""

    url: str
    auth_headers: Mapping[str, str] = field(repr=False)

    def post_and_wait(
        self,
        path: str,
        body: dict[str, Any],
        wait_seconds: int,
        headers: Mapping[str, str] | None = None,
    ) -> tuple[dict[str, Any], Mapping[str, str]]:
        """Send a request that waits for its outcome, and return the response's JSON and headers."""
        headers = {**self.auth_headers, **(headers or {}), "Prefer": f"wait={wait_seconds}"}
        timeout_seconds = wait_seconds + RESPONSE_MARGIN_SECONDS
        return request_json_and_headers(
            self.url, "POST", path, timeout_seconds, json=body, headers=headers
        )

    def request(
        self, method: str, path: str, *, headers: Mapping[str, str] | None = None, **options: Any
    ) -> dict[str, Any]:
        """Send one request and return the JSON response. `options` are passed to `request_json`."""
        headers = {**self.auth_headers, **(headers or {})}
        return request_json(self.url, method, path, headers=headers, **options)


def sign_in(
    home: Path, service: str, *, subject: str = "", scope: str = "", url: str = ""
) -> SignedInClient:
    """Return a client of a service, with a token from the platform's development key or from `DOCKYARD_TOKEN`.

    Args:
        home: The platform's data directory or target file.
        service: The service's name.
        subject: The user's id. Defaults to the operating system user's name.
        scope: The staff scope that the command needs. A customer needs none.
        url: The service's URL. Defaults to the platform's. Any other server gets no development token.
    """
    if url := url.strip().rstrip("/"):
        return SignedInClient(url, auth_headers_at(home, url, subject, *scope.split()))

    platform = find_platform(home)
    return SignedInClient(platform.urls[service], platform.auth_headers(subject, *scope.split()))


def parse_code(text: str) -> str:
    """Return a country or currency code in uppercase, as the standards spell it."""
    return text.strip().upper()


def parse_quantities(arguments: Sequence[str], form: str) -> list[tuple[str, int]]:
    """Parse arguments such as `lamp=2` or `lamp=2,rope=1`. `form` describes one item, for the error message."""
    quantities = []
    for argument in arguments:
        for item in argument.strip(", ").split(","):
            name, _, number = map(str.strip, item.partition("="))
            if not (name and number.isdecimal()):
                raise typer.BadParameter(f"{item!r} is not {form}")
            quantities.append((name, int(number)))

    return quantities


def format_money(amount: Mapping[str, Any]) -> str:
    """Format a money object from an API response for display, such as `49.99 EUR`."""
    return str(Money(amount["minor_units"], amount["currency"]))
