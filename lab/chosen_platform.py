"""The platform of `dockyard demo` and `dockyard bench`: a temporary one, unless the user names another.

Both commands create products and orders that cannot be removed, so they never use the default data directory.
"""

import os
import re
import shlex
import shutil
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from dockyard.errors import DockyardError
from dockyard_cli import PlatformEndpoints, print_stderr
from dockyard_cli.options_and_output import parse_home
from dockyard_cli.user_input import parse_path
lazy from dockyard_cli.api_client import ensure_platform
lazy from dockyard_cli.local.install_servers import install_missing_servers
lazy from dockyard_cli.local.options import PlatformOptions
lazy from dockyard_cli.local.platform import MIN_PORT_OFFSET, LocalPlatform, temporary_platform
lazy from dockyard_cli.local.service_config import claim_free_offset
lazy from lab.load.order_generator import LIFTED_ORDER_LIMITS

ExplicitHomeOption = Annotated[
    Path | None,
    typer.Option(
        "--home",
        "--target",
        parser=parse_home,
        metavar="<path>",
        show_default="the target file in DOCKYARD_HOME, or else a temporary directory",
        help="Data directory of a local instance, or the target file of a deployment. The test data stays there.",
    ),
]


@contextmanager
def open_platform(
    home: Path | None, options: PlatformOptions, *, keep: bool
) -> Iterator[PlatformEndpoints]:
    """Yield the platform in `home`, the deployment in `DOCKYARD_HOME`, or else a temporary platform.

    A local platform that is not running is started, and stops after the block unless `keep` is set.
    """
    home = home or _find_target_file()
    if home is not None:
        print_stderr(f"using the platform of {home}, where the test products and orders will stay")
        opened = ensure_platform(home, options, keep=keep)
    else:
        opened = _start_own_platform(options, keep=keep)

    with opened as platform:
        try:
            yield platform
        except DockyardError as error:
            error.message = address_hints(error.message, platform)
            error.args = (error.message,)
            raise


def address_hints(text: str, platform: PlatformEndpoints) -> str:
    """Add `--home` to each `dockyard` command that a text quotes, so that it does not act on the user's shop."""
    if not isinstance(platform, LocalPlatform):
        return text

    # `make demo` works without an activated virtual environment.
    installed = Path(sys.executable).with_name("dockyard")
    program = "dockyard" if shutil.which("dockyard") else shlex.quote(str(installed))
    home = shlex.quote(str(platform.home.path))

    return re.sub(r"`dockyard ([^`]+)`", lambda hint: f"`{program} {hint[1]} --home {home}`", text)


def _find_target_file() -> Path | None:
    """Return the file that `DOCKYARD_HOME` names, as it does in Compose. A directory there is the user's shop."""
    path = parse_path(os.environ.get("DOCKYARD_HOME", ""))
    return path if path.is_file() else None


@contextmanager
def _start_own_platform(options: PlatformOptions, *, keep: bool) -> Iterator[PlatformEndpoints]:
    # On external servers, the test data would outlive the directory.
    options = replace(options, postgres_url="", redis_url="")
    options = options.with_settings("order", **LIFTED_ORDER_LIMITS)

    # This may be the first command after `pip install`.
    install_missing_servers()

    opened = _start_kept_platform(options) if keep else temporary_platform(options, print_stderr)
    with opened as platform:
        print_stderr(f"using a temporary platform in {platform.home.path}; --home selects another")
        yield platform


@contextmanager
def _start_kept_platform(options: PlatformOptions) -> Iterator[LocalPlatform]:
    """Start a platform in a new directory, and leave it running. The default ports stay free for the user's shop."""
    directory = Path(tempfile.mkdtemp(prefix=f"dockyard-{options.system.name}-"))
    # Under root, PostgreSQL runs as another user, which needs permission to traverse this directory.
    directory.chmod(0o711)
    platform = LocalPlatform.open(directory / "home")

    try:
        with claim_free_offset(options.system, MIN_PORT_OFFSET) as offset:
            platform.up(replace(options, port_offset=offset), report=print_stderr)
        yield platform
    finally:
        hints = (
            "to see the platform, run `dockyard status`",
            "to place an order, run `dockyard seed` and then `dockyard order place lamp=1`",
            "to stop it, run `dockyard down`",
            f"to delete its data after that, run `rm -r {shlex.quote(str(directory))}`",
        )
        for hint in hints:
            print_stderr(address_hints(hint, platform))
