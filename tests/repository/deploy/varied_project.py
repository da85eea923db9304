"""The deployment files of a new project whose services differ in every way that the templates distinguish."""

from pathlib import Path

from dockyard_cli import System
from dockyard_cli.deployment import apply_changes, find_changes, write_generated_files

FIRST_SERVICES = """
name = "travel_agency"
sources = ["services"]
deploy = {extras = ["kubernetes", "helm"]}

[services.trips]
peers = ["hotels"]

[services.hotels]
"""
LATER_SERVICES = """
[services.gift_cards]
package = "vouchers"
peers = ["hotels"]
http_peers = ["mail", "bank"]
external_peers = {visas = "https://visas.example:8443/v1"}
settings = {greeting = "it's $5: on", allowed_hosts = "gifts.example"}
deploy = {memory_mib = 512, max_body_kib = 2048}

[services.mail]
grpc = false
redis = false

[services.bank]
deploy = {simulates = "https://bank.example"}
"""


def write_system(directory: Path, text: str) -> System:
    (directory / "services").mkdir(exist_ok=True)
    (directory / "dockyard.toml").write_text(text)
    return System.find(directory)


def create_deployment(system: System) -> list[Path]:
    """Write a system's first deployment files, and return their paths."""
    Path(system.root, "Dockerfile").touch()
    return apply_changes(find_changes(system))


def create_varied_project(directory: Path) -> System:
    """Create the deployment files for two services, then add more services and generate again."""
    create_deployment(write_system(directory, FIRST_SERVICES))
    system = write_system(directory, FIRST_SERVICES + LATER_SERVICES)
    write_generated_files(system)
    return system


def write_missing_services(directory: Path) -> None:
    """Declare an empty service for each one that has no code, because `dockyard secrets create` imports them."""
    for service in System.find(directory).services.values():
        main = directory / "services" / service.package / "main.py"
        if not main.exists():
            main.parent.mkdir(exist_ok=True)
            main.write_text(
                f"from dockyard import Service\n\nservice = Service({service.name!r})\n"
            )
