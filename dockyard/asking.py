"""How a command asks a service over HTTP: one request, answered, or ended in the service's own words."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from dockyard.certificates import verify
from dockyard.terminal import complain
from libs.kernel.errors import DockyardError, Invalid, Unavailable

if TYPE_CHECKING:
    import httpx

    from dockyard.deployment import Found
    from dockyard.local.home import Home
    from dockyard.local.options import Options

KEY = "Idempotency-Key"
REQUEST_SECONDS = 10.0
PAGE_SIZE_MAX = 200

OrderUrlOption = Annotated[
    str, typer.Option("--url", envvar="DOCKYARD_URL", help="The order service; by default this home's own.")
]
AdminUrlOption = Annotated[
    str,
    typer.Option(
        "--url", envvar="DOCKYARD_ADMIN_URL", help="The order service's entrance for operators; by default this home's."
    ),
]
KeyOption = Annotated[str, typer.Option("--idempotency-key", help="Idempotency key; by default a new one.")]
LimitOption = Annotated[int, typer.Option(min=1, max=PAGE_SIZE_MAX, help="At most so many.")]
AfterOption = Annotated[str, typer.Option("--after", help="The next page: the token that ended the last one.")]


class Declined(DockyardError):
    """A service answered with an error: its own code and words; the details have the HTTP status and wrong fields."""

    def __str__(self) -> str:
        told = {
            name: value for name, value in self.details.items() if name != "status" and str(value) not in self.message
        }
        if self.retry_after_seconds is not None:
            told = {"try again in": f"{self.retry_after_seconds:.0f} s"}
        more = "; ".join(f"{name} {value}" for name, value in told.items())
        return f"{self.code}: {self.message} (HTTP {self.details['status']}){more and f'; {more}'}"


def running(home: Path) -> "Found":
    """The instance in this home, or the deployment that this file describes. Raises Unavailable when nothing is up."""
    from dockyard.deployment import Deployment
    from dockyard.local.platform import Platform

    if home.is_file():
        return Deployment.read(home)
    platform = Platform.open(home)
    if not platform.is_up():
        raise Unavailable(nothing_up(platform.home), code="not-up")
    return platform


@contextmanager
def up_meanwhile(home: Path, options: "Options", *, keep: bool = False) -> "Iterator[Found]":
    """The same, started for as long as the block lasts when nothing is up; with `keep` it stays.

    A new one takes other ports where the usual ones are taken.
    """
    from dockyard.deployment import Deployment
    from dockyard.local.platform import Platform
    from dockyard.local.services import free_offset

    if home.is_file():
        yield Deployment.read(home)
        return
    platform = Platform.open(home)
    if options.port_offset is None and not platform.home.state.exists():
        options = replace(options, port_offset=free_offset(0))
    started = not platform.is_up() and platform.up(options, tethered=not keep, report=complain)
    try:
        yield platform
    finally:
        if started and not keep:
            platform.down()


def nothing_up(home: "Home") -> str:
    """Why nothing is up in this home, and what to do: it may be the wrong one."""
    if not home.path.exists():
        return f"there is no home {home.path}: name another with --home, or start one with `dockyard up`"
    if not home.state.exists():
        return f"{home.path} is no instance's home: name another with --home, or start one with `dockyard up`"
    return f"nothing is up in {home.path}: start it with `dockyard up`, or name another with --home"


def order_url(home: Path) -> str:
    """Its order service. Raises Unavailable: another instance's may listen on the usual port."""
    return running(home).urls["order"]


def order_admin_url(home: Path) -> str:
    """Where operators reach it. Raises Unavailable."""
    return running(home).admin_urls["order"]


def new_key(key: str = "") -> dict[str, str]:
    """The header that makes a request take effect once; under this key, or under a new one."""
    from libs.runtime.clock import Ids, SystemClock

    return {KEY: key or Ids(SystemClock()).new("cli")}


def ask(base: str, method: str, path: str, seconds: float = REQUEST_SECONDS, **request: Any) -> dict[str, Any]:
    """The answer to one request. Raises Declined with what the service says, Unavailable when it says nothing."""
    import httpx

    try:
        response = httpx.request(method, base + path, timeout=seconds, trust_env=False, verify=verify(base), **request)
    except (httpx.UnsupportedProtocol, httpx.InvalidURL, UnicodeError) as error:
        raise Invalid(f"{base!r} is not the URL of a service ({error}), as http://127.0.0.1:8101 is") from None
    except httpx.HTTPError as error:
        raise Unavailable(f"{base} does not answer ({error}): is the platform up? try `dockyard status`") from error
    if not response.is_success:
        raise declined(response)
    try:
        return dict(response.json())
    except ValueError:
        raise Unavailable(f"{base} is not a service of Dockyard: its answer is not JSON") from None


def declined(response: "httpx.Response") -> Declined:
    """What was refused, in the service's own words."""
    status = {"status": str(response.status_code)}
    try:
        problem = response.json()
        again = response.headers.get("Retry-After", "")
        return Declined(
            problem["detail"],
            code=problem["code"],
            details={**problem.get("details", {}), **status},
            retry_after_seconds=float(again) if again.isdecimal() else None,
        )
    except (ValueError, KeyError, TypeError):
        return Declined(f"no more is said by {response.url}", code="http-error", details=status)
