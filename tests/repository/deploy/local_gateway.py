"""A real Envoy that runs a generated configuration on the loopback interface, without Docker."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import httpx
import yaml

from dockyard_cli.local.ports import free_port
from dockyard_cli.system import HOST
from tests.repository.deploy.checkout_files import ROOT
from tests.repository.deploy.external_tools import run_process

ENVOY = ROOT / ".venv/envoy/bin/envoy"
TIMEOUT_SECONDS = 30
# Only the gateway's own refusal has this text.
GATEWAY_REFUSAL = "the gateway refused the request"


@dataclass(frozen=True, slots=True)
class LocalGateway:
    """The port of one listener of a running gateway, and the file with the gateway's output."""

    port: int
    log: Path

    @property
    def url(self) -> str:
        return f"http://{HOST}:{self.port}"

    def is_ready(self) -> bool:
        try:
            return httpx.get(f"{self.url}/readyz", trust_env=False).is_success
        except httpx.TransportError:
            return False


@contextmanager
def run_gateway(
    generated: Path, name: str, service_port: int, directory: Path
) -> Iterator[LocalGateway]:
    """Run Envoy with the options of the Compose file, and change only the addresses in its configuration.

    Args:
        generated: The generated envoy.yaml.
        name: The listener and cluster to use, such as `order-http`. The other clusters lead to unused ports.
        service_port: The port of that cluster's only replica.
        directory: Where to write the configuration and the log.
    """
    gateway = LocalGateway(free_port(), directory / "envoy.log")
    config = yaml.safe_load(generated.read_bytes())

    for listener in config["static_resources"]["listeners"]:
        port = gateway.port if listener["name"] == name else 0
        listener["address"]["socket_address"] = {"address": HOST, "port_value": port}

    for cluster in config["static_resources"]["clusters"]:
        port = service_port if cluster["name"] == name else free_port()
        endpoint = cluster["load_assignment"]["endpoints"][0]["lb_endpoints"][0]["endpoint"]
        endpoint["address"]["socket_address"] = {"address": HOST, "port_value": port}
        endpoint["health_check_config"]["port_value"] = port

    file = directory / "local-envoy.yaml"
    file.write_text(yaml.safe_dump(config))

    compose = yaml.safe_load((ROOT / "docker-compose.yml").read_bytes())
    _, *options = compose["services"]["gateway"]["entrypoint"]
    with run_process(
        [ENVOY, *options, file, "--file-flush-interval-msec", "100"], gateway.log, gateway.is_ready
    ):
        yield gateway
