"""The shop's additions to the `dockyard` command."""

from dockyard_cli import CliCommand, Plugin

plugin = Plugin(
    description="Run the Dockyard platform, and place and inspect orders.",
    commands={
        "Run the platform": [
            CliCommand("seed", "shop_cli.seed", "Load sample products and shipping carriers.")
        ],
        "Use the services": [
            CliCommand(
                "order", "shop_cli.order", "Place, show, watch, list, ship and cancel orders."
            ),
            CliCommand("customer", "shop_cli.customer", "Erase a customer's personal data."),
            CliCommand("product", "shop_cli.catalogue", "Add, restock and list products."),
            CliCommand("carrier", "shop_cli.catalogue", "Add and list carriers."),
        ],
        "Prepare a deployment": [
            CliCommand(
                "card-keys", "shop_cli.keys", "Generate a key pair for encrypting card tokens."
            )
        ],
    },
    seed="shop_cli.seed:load_sample_data",
    next_steps="shop_cli.seed:next_steps",
    format_object="shop.money:format_if_money",
    participant_guide="docs/how-to/add-a-checkout-participant.md",
    secrets=[
        "shop_cli.keys:generate_card_keys",
        "shop_cli.keys:generate_psp_key",
        "shop_cli.keys:generate_webhook_secret",
    ],
    sample_users={
        "storefront": {"ada": [], "alan": [], "grace": ["staff:dispatch", "staff:reports"]}
    },
)
