"""The shop's plugin, extended with the lab's commands and the playground. `dockyard.toml` names this module."""

from dataclasses import replace
from typing import TYPE_CHECKING

from lab.commands import bench, compare, demo, drill, tour
from shop.cli.plugin import plugin as shop_plugin

if TYPE_CHECKING:
    from dockyard_cli import Playground


def create_playground() -> "Playground":
    # Every command imports this module, and only the console needs FastAPI.
    from lab.playground.page import playground

    return playground


plugin = replace(
    shop_plugin,
    description="Run the Dockyard platform, place and inspect orders, and test it under load and failures.",
    commands=[*shop_plugin.commands, *(module.register for module in (bench, compare, demo, drill, tour))],
    help_sections={**shop_plugin.help_sections, "Test and measure": ("tour", "demo", "drill", "bench", "compare")},
    playground=create_playground,
)
