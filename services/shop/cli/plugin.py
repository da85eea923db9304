"""The shop's additions to the `dockyard` command."""

from dockyard_cli import Plugin
from shop.cli import card_keys, catalogue, order, psp_key, seed

plugin = Plugin(
    description="Run the Dockyard platform, and place and inspect orders.",
    commands=[module.register for module in (card_keys, catalogue, order, seed)],
    help_sections={
        "Run the platform": ("seed",),
        "Use the services": ("order", "product", "carrier"),
        "Prepare a deployment": ("card-keys",),
    },
    seed=seed.load_sample_data,
    next_steps=lambda platform: seed.render_next_steps(platform.urls["order"]),
    secrets=[card_keys.generate_card_keys, psp_key.generate_psp_key],
)
