"""`dockyard card-keys`."""

import typer

from dockyard.terminal import JsonOption, print_result


def register(app: typer.Typer) -> None:
    app.command()(card_keys)


def card_keys(as_json: JsonOption = False) -> None:
    """Make a new pair of keys for cards, as settings; `dockyard up` makes one for each instance by itself.

    To change keys, give payment the new private key beside the old one (NEW,OLD), then the order service its public
    one. Take the old one away when no order from before is unfinished.
    """
    from rich.console import Group

    from dockyard.local.service_config import new_card_keys
    from dockyard.tables import TextLine
    from libs.topology import SERVICES

    keys = new_card_keys()
    settings = {
        f"{service.env_prefix}{service.card_key_setting.upper()}": keys[service.card_key_setting]
        for service in SERVICES
        if service.card_key_setting
    }
    print_result(settings, as_json, lambda: Group(*(TextLine(f"{name}={value}") for name, value in settings.items())))
