"""The shop's plugin, extended with the lab's commands and the playground. `dockyard.toml` names this module."""

from dataclasses import replace

from dockyard_cli import CliCommand
from shop_cli.plugin import plugin as shop_plugin

plugin = replace(
    shop_plugin,
    description="Run the Dockyard platform, place and inspect orders, and test it under load and failures.",
    commands={
        **shop_plugin.commands,
        "Test and measure": [
            CliCommand(
                "tour", "lab.commands.tour", "Explain and demonstrate distributed-systems patterns."
            ),
            CliCommand(
                "demo",
                "lab.commands.demo",
                "Place orders, kill two services, and check that nothing was lost.",
            ),
            CliCommand("drill", "lab.commands.drill", "Run a failure or overload drill."),
            CliCommand(
                "bench",
                "lab.commands.bench",
                "Measure order throughput, latency and resource usage.",
            ),
            CliCommand(
                "compare",
                "lab.commands.compare",
                "Compare the cost and guarantees of the checkout coordination modes.",
            ),
        ],
    },
    generators=["lab.commands.new_shop:shop"],
    playground="lab.playground.page:playground",
    database_cluster="lab.servers.patroni:PatroniCluster",
)
