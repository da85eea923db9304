"""The `dockyard seed` command, which loads sample products and carriers."""

from typing import Annotated
lazy import asyncio

import typer
from rich.console import Group, RenderableType

from dockyard_cli import (
    HomeOption,
    JsonOption,
    PlainTextLine,
    PlatformEndpoints,
    exit_codes_help,
    find_platform,
    print_result,
)
lazy from shop_cli import sample_data

SEED_TIMEOUT_SECONDS = 120.0

NEXT_COMMANDS = (
    ("dockyard order place lamp=1 shade=1", "place an order and see its steps"),
    ("dockyard order ship", "ship the last order"),
    ("dockyard order place lamp=1 --zone AQ", "no carrier: the saga compensates"),
    ("dockyard trace", "see the last order's trace"),
    ("dockyard product list", "list the catalogue"),
)


def register(app: typer.Typer) -> None:
    epilog = exit_codes_help("the platform is not running, or a service was not ready in time")
    app.command(epilog=epilog)(seed)


def seed(
    home: HomeOption,
    timeout: Annotated[
        float,
        typer.Option(
            min=0, metavar="SECONDS", help="How long to wait for services that are still starting."
        ),
    ] = SEED_TIMEOUT_SECONDS,
    public_url: Annotated[
        str,
        typer.Option(
            metavar="URL",
            help="The order service's URL to print, if a browser needs a different one.",
        ),
    ] = "",
    as_json: JsonOption = False,
) -> None:
    """Load sample products and shipping carriers.

    Waits until the products can be ordered. Safe to repeat: existing products and carriers keep their prices, stock and
    capacity.
    """
    platform = find_platform(home)
    created = asyncio.run(sample_data.seed(platform, timeout))

    names = ", ".join([*created.products, *created.carriers])
    summary = f"created {names}" if names else "the sample products and carriers already exist"
    hints = render_next_steps(
        public_url.rstrip("/") or platform.urls["order"], is_deployed=home.is_file()
    )
    print_result({"created": created}, as_json, lambda: Group(PlainTextLine(summary), hints))


async def load_sample_data(platform: PlatformEndpoints) -> None:
    await sample_data.seed(platform, SEED_TIMEOUT_SECONDS)


def next_steps(platform: PlatformEndpoints) -> RenderableType:
    steps = render_next_steps(platform.urls["order"])
    if url := platform.urls.get("storefront"):
        return Group(PlainTextLine(""), PlainTextLine(f"Open the shop: {url}", "bold"), steps)
    return steps


def render_next_steps(order_url: str, *, is_deployed: bool = False) -> RenderableType:
    """Render a list of example commands to try after the sample data is loaded.

    `dockyard trace` is left out for a deployment, whose traces are in Jaeger.
    """
    commands = list(NEXT_COMMANDS)
    if is_deployed:
        commands = [step for step in commands if not step[0].startswith("dockyard trace")]

    steps = (
        *commands,
        ("dockyard token ada", "print a token for curl or this page:"),
        (f"{order_url.rstrip('/')}/docs", "place an order from the browser"),
    )

    width = max(len(step) for step, _ in steps)
    return Group(
        PlainTextLine(""),
        PlainTextLine("Try next:", "bold"),
        *(PlainTextLine(f"  {step:{width}}  # {description}") for step, description in steps),
    )
