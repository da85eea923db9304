"""Options that several of the lab's commands share."""

from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from dockyard_cli import HostEnvironmentError

if TYPE_CHECKING:
    from dockyard_cli import PlatformOptions

PlotOption = Annotated[
    Path | None, typer.Option(dir_okay=False, help="Save a chart to this PNG file (needs matplotlib).")
]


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


def with_naive_allowed(options: "PlatformOptions") -> "PlatformOptions":
    """Return a copy of the startup options in which the order service accepts orders in naive mode."""
    return options.with_settings("order", allow_naive=True)
