"""How a command asks a service over HTTP: one request, answered, or ended in the service's own words."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from dockyard.client_tls import tls_verify
from dockyard.terminal import print_stderr
from libs.kernel.errors import DockyardError, InvalidRequestError, UnavailableError

if TYPE_CHECKING:
    import httpx

    from dockyard.deployment import PlatformEndpoints
    from dockyard.local.home import HomeDirectory
    from dockyard.local.options import PlatformOptions

IDEMPOTENCY_KEY_HEADER = "Idempotency-Key"
REQUEST_TIMEOUT_SECONDS = 10.0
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
IdempotencyKeyOption = Annotated[str, typer.Option("--idempotency-key", help="Idempotency key; by default a new one.")]
LimitOption = Annotated[int, typer.Option(min=1, max=PAGE_SIZE_MAX, help="At most so many.")]
AfterOption = Annotated[str, typer.Option("--after", help="The next page: the token that ended the last one.")]


class ApiError(DockyardError):
    """A service answered with an error: its own code and words; the details have the HTTP status and wrong fields."""

    def __str__(self) -> str:
        details = {
            name: value for name, value in self.details.items() if name != "status" and str(value) not in self.message
        }
        if self.retry_after_seconds is not None:
            details = {"try again in": f"{self.retry_after_seconds:.0f} s"}
        suffix = "; ".join(f"{name} {value}" for name, value in details.items())
        return f"{self.code}: {self.message} (HTTP {self.details['status']}){suffix and f'; {suffix}'}"


def find_platform(home: Path) -> "PlatformEndpoints":
    """The instance in this home, or the deployment that this file describes. Raises Unavailable when nothing is up."""
    from dockyard.deployment import Deployment
    from dockyard.local.platform import LocalPlatform

    if home.is_file():
        return Deployment.from_file(home)
    platform = LocalPlatform.open(home)
    if not platform.is_up():
        raise UnavailableError(not_running_message(platform.home), code="not-up")
    return platform


@contextmanager
def ensure_platform(home: Path, options: "PlatformOptions", *, keep: bool = False) -> "Iterator[PlatformEndpoints]":
    """The same, started for as long as the block lasts when nothing is up; with `keep` it stays.

    A new one takes other ports where the usual ones are taken.
    """
    from dockyard.deployment import Deployment
    from dockyard.local.platform import LocalPlatform
    from dockyard.local.service_config import find_free_offset

    if home.is_file():
        yield Deployment.from_file(home)
        return
    platform = LocalPlatform.open(home)
    if options.port_offset is None and not platform.home.state.exists():
        options = replace(options, port_offset=find_free_offset(0))
    started = not platform.is_up() and platform.up(options, stop_with_parent=not keep, report=print_stderr)
    try:
        yield platform
    finally:
        if started and not keep:
            platform.down()


def not_running_message(home: "HomeDirectory") -> str:
    """Why nothing is up in this home, and what to do: it may be the wrong one."""
    if not home.path.exists():
        return f"there is no home {home.path}: name another with --home, or start one with `dockyard up`"
    if not home.state.exists():
        return f"{home.path} is no instance's home: name another with --home, or start one with `dockyard up`"
    return f"nothing is up in {home.path}: start it with `dockyard up`, or name another with --home"


def order_url(home: Path) -> str:
    """Its order service. Raises Unavailable: another instance's may listen on the usual port."""
    return find_platform(home).urls["order"]


def order_admin_url(home: Path) -> str:
    """Where operators reach it. Raises Unavailable."""
    return find_platform(home).admin_urls["order"]


def idempotency_header(key: str = "") -> dict[str, str]:
    """The header that makes a request take effect once; under this key, or under a new one."""
    from libs.runtime.clock import IdGenerator, SystemClock

    return {IDEMPOTENCY_KEY_HEADER: key or IdGenerator(SystemClock()).new("cli")}


def request_json(
    base_url: str, method: str, path: str, timeout_seconds: float = REQUEST_TIMEOUT_SECONDS, **request: Any
) -> dict[str, Any]:
    """The answer to one request. Raises Declined with what the service says, Unavailable when it says nothing."""
    import httpx

    try:
        response = httpx.request(
            method, base_url + path, timeout=timeout_seconds, trust_env=False, verify=tls_verify(base_url), **request
        )
    except (httpx.UnsupportedProtocol, httpx.InvalidURL, UnicodeError) as error:
        raise InvalidRequestError(
            f"{base_url!r} is not the URL of a service ({error}), as http://127.0.0.1:8101 is"
        ) from None
    except httpx.HTTPError as error:
        raise UnavailableError(
            f"{base_url} does not answer ({error}): is the platform up? try `dockyard status`"
        ) from error
    if not response.is_success:
        raise parse_api_error(response)
    try:
        return dict(response.json())
    except ValueError:
        raise UnavailableError(f"{base_url} is not a service of Dockyard: its answer is not JSON") from None


def parse_api_error(response: "httpx.Response") -> ApiError:
    """What was refused, in the service's own words."""
    status = {"status": str(response.status_code)}
    try:
        problem = response.json()
        retry_after = response.headers.get("Retry-After", "")
        return ApiError(
            problem["detail"],
            code=problem["code"],
            details={**problem.get("details", {}), **status},
            retry_after_seconds=float(retry_after) if retry_after.isdecimal() else None,
        )
    except (ValueError, KeyError, TypeError):
        return ApiError(f"no more is said by {response.url}", code="http-error", details=status)
