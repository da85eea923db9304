"""Checks of the settings that a deployment gives its services, shared by the Compose and Kubernetes tests."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import httpx
import pytest
from cryptography import x509
from starlette.responses import Response

from dockyard.http.server import AllowedHostsMiddleware
from dockyard.service.serve import load_definition
from dockyard.settings import load_settings, split_list
from dockyard_cli import System
from dockyard_cli.remote_deployment import RemoteDeployment
from tests.support.shop_system import SHOP

# Each service's settings by name. Their classes differ.
DeployedSettings = Mapping[str, Any]


def load_deployed_settings(service: str, environ: Mapping[str, str], secrets: Path) -> Any:
    """Load a service's settings as its container would, with its directory in `secrets` mounted on /secrets."""
    settings_class = load_definition(SHOP.services[service].package).settings
    with pytest.MonkeyPatch.context() as patched:
        for name, value in environ.items():
            patched.setenv(name, value.replace("/secrets/", f"{secrets / service}/"))
        return load_settings(settings_class)


def grpc_pairs(system: System = SHOP) -> list[tuple[str, str]]:
    """Return (client, server) for each gRPC connection that dockyard.toml implies."""
    return [
        (name, peer)
        for name, service in system.services.items()
        for peer in (*system.grpc_peers(name), *service.follows)
    ]


def check_peer_credentials(deployed: DeployedSettings, secrets: Path) -> None:
    """Check that each service accepts its peers and no other service, with and without mTLS."""
    for name, settings in deployed.items():
        assert set(settings.callers) == {
            item.name for item in SHOP.services.values() if name in item.peers
        }, name
        partners = {other for pair in grpc_pairs() if name in pair for other in pair} - {name}
        assert settings.peer_secrets.keys() == partners, name

        # Either setting would let a reader call more than the history.
        readers = {item.name for item in SHOP.services.values() if name in item.follows}
        assert readers.isdisjoint({*settings.callers, *settings.peers}), name
    for client, server in grpc_pairs():
        sent = deployed[client].peer_secrets[server]
        holders = {
            name for name, settings in deployed.items() if sent in settings.peer_secrets.values()
        }
        assert sent == deployed[server].peer_secrets[client] and holders == {client, server}
        host, port = (deployed[client].peers | deployed[client].follows)[server].split(":")
        assert int(port) == deployed[server].internal_grpc_port
        assert host in _certificate_names(secrets / server)
        assert _certificate_names(secrets / client) & SHOP.services.keys() == {client}


def _certificate_names(directory: Path) -> set[str]:
    certificate = x509.load_pem_x509_certificate((directory / "tls/tls.crt").read_bytes())
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    return set(names.get_values_for_type(x509.DNSName))


async def check_development_access(deployed: DeployedSettings, secrets: Path) -> None:
    """Check that every service accepts the CLI's tokens and host names, and the provider those of its client."""
    target = RemoteDeployment.from_file(secrets / "tools/target.json")
    for name, settings in deployed.items():
        assert settings.auth_development_key.strip() == target.issuer.public_key.strip(), name
        for url in (
            target.urls[name],
            target.admin_urls[name],
            "http://127.0.0.1",
            "http://localhost",
        ):
            assert await accepts_host(settings, urlsplit(url).netloc), url
        assert not await accepts_host(settings, f"{name}.attacker.example"), name
    payment, psp = deployed["payment"], deployed["psp"]
    assert payment.psp_api_key == psp.api_key
    assert await accepts_host(psp, urlsplit(payment.peers["psp"]).netloc)
    assert payment.psp_webhook_secret == psp.webhook_secret != ""
    assert await accepts_host(payment, urlsplit(psp.peers["payment"]).netloc)


async def accepts_host(settings: Any, host: str) -> bool:
    """Return whether a service with these settings accepts a request with this `Host` header."""
    app = AllowedHostsMiddleware(Response(), split_list(settings.allowed_hosts))
    async with httpx.AsyncClient(transport=httpx.ASGITransport(app)) as client:
        return (await client.get(f"http://{host}/v1")).is_success
