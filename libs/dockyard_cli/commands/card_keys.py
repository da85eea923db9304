"""The `dockyard card-keys` command, which generates a key pair for encrypting card tokens."""

import typer

from dockyard_cli.options_and_output import JsonOption, print_result


def register(app: typer.Typer) -> None:
    app.command()(card_keys)


def card_keys(as_json: JsonOption = False) -> None:
    """Generate a key pair for encrypting card tokens.

    Prints the keys as environment variables. `dockyard up` generates a pair for a local instance automatically.

    To rotate keys, first give the payment service both private keys (NEW,OLD). Then give the order service the new
    public key. Remove the old private key once all earlier orders have finished.
    """
    from rich.console import Group

    from dockyard.topology import SERVICES
    from dockyard_cli.local.service_config import new_card_keys
    from dockyard_cli.tables import PlainTextLine

    keys = new_card_keys()
    settings = {
        f"{service.env_prefix}{service.card_key_setting.upper()}": keys[service.card_key_setting]
        for service in SERVICES
        if service.card_key_setting
    }
    print_result(
        settings, as_json, lambda: Group(*(PlainTextLine(f"{name}={value}") for name, value in settings.items()))
    )
