"""The generators of the shop's keys and secrets, and the CLI command `dockyard card-keys`."""

import base64
import secrets

import typer
from rich.console import Group

lazy from dockyard_cli import JsonOption, PlainTextLine, print_result
lazy from shop.envelope_encryption import generate_key_pair


def register(app: typer.Typer) -> None:
    app.command()(card_keys)


def generate_card_keys() -> dict[str, dict[str, str]]:
    """Generate the key pair for card tokens, by service and setting. Only the payment service can decrypt."""
    private, public = generate_key_pair()
    return {"payment": {"card_private_keys": private}, "order": {"card_public_key": public}}


def card_keys(as_json: JsonOption = False) -> None:
    """Generate a key pair for encrypting card tokens.

    Prints the keys as environment variables. `dockyard up` generates a pair for a local instance automatically.

    To rotate keys, first give the payment service both private keys (NEW,OLD). Then give the order service the new
    public key. Remove the old private key once all earlier orders have finished.
    """
    variables = {
        f"DOCKYARD_{service}_{setting}".upper(): key
        for service, settings in generate_card_keys().items()
        for setting, key in settings.items()
    }

    lines = [PlainTextLine(f"{name}={value}") for name, value in variables.items()]
    print_result(variables, as_json, lambda: Group(*lines))


def generate_psp_key() -> dict[str, dict[str, str]]:
    """Generate the payment provider's API key, by service and setting."""
    key = secrets.token_urlsafe(32)
    return {"psp": {"api_key": key}, "payment": {"psp_api_key": key}}


def generate_webhook_secret() -> dict[str, dict[str, str]]:
    """Generate the secret that signs the payment provider's webhooks, by service and setting."""
    secret = "whsec_" + base64.b64encode(secrets.token_bytes(32)).decode()
    return {"psp": {"webhook_secret": secret}, "payment": {"psp_webhook_secret": secret}}
