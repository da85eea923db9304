"""The shop's additions to the `dockyard` command."""

from dockyard_cli import Command, Plugin

plugin = Plugin(
    description="Run the Dockyard platform, and place and inspect orders.",
    commands={
        "Run the platform": [Command("seed", "shop.cli.seed", "Load sample products and shipping carriers.")],
        "Use the services": [
            Command("order", "shop.cli.order", "Place, show, watch, list, ship and cancel orders."),
            Command("customer", "shop.cli.customer", "Erase a customer's personal data."),
            Command("product", "shop.cli.catalogue", "Add, restock and list products."),
            Command("carrier", "shop.cli.catalogue", "Add and list carriers."),
        ],
        "Prepare a deployment": [
            Command("card-keys", "shop.cli.card_keys", "Generate a key pair for encrypting card tokens.")
        ],
    },
    seed="shop.cli.seed:load_sample_data",
    next_steps="shop.cli.seed:next_steps",
    format_object="shop.money:format_if_money",
    secrets=[
        "shop.cli.card_keys:generate_card_keys",
        "shop.cli.psp_key:generate_psp_key",
        "shop.cli.psp_key:generate_webhook_secret",
    ],
)
