"""Tests of the ports and environment variables that a local platform gives its services."""

import json
from dataclasses import replace
from pathlib import Path

import pytest
from typer.testing import CliRunner

from dockyard_cli.cli import create_app
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform_home import PlatformHomeDirectory
from dockyard_cli.local.preflight import with_credentials
from dockyard_cli.local.process_monitor import READY_TIMEOUT_SECONDS
from dockyard_cli.local.process_specs import (
    POSTGRES_PORT,
    PROCESSES_PER_READY_TIMEOUT,
    REDIS_PORT,
    inherited_environ,
    service_spec,
)
from dockyard_cli.local.service_config import (
    PORT_OFFSET_STEP,
    check_no_overrides,
    process_environ,
    service_environ,
)
from dockyard_cli.local.state import PersistentPortsAndSecrets, RecordedPlatformState
from shop.envelope_encryption import EnvelopeDecryptor, EnvelopeEncryptor
from shop.service_names import PARTICIPANTS, SERVICE_NAMES
from tests.support.fakes.manual_clock import ManualClock
from tests.support.shop_system import SERVICES, SHOP

DATABASE = "postgresql://dockyard_order:secret@127.0.0.1:5432/dockyard_order"
REDIS = "redis://:secret@127.0.0.1:6379/0"
PERSISTENT = PersistentPortsAndSecrets(
    redis_namespace="shop",
    secret_settings={
        "payment": {"card_private_keys": "private"},
        "order": {"card_public_key": "public"},
    },
)


def test_instances_at_adjacent_offsets_share_no_port() -> None:
    ports = {port for service in SERVICES for port in service.ports} | {POSTGRES_PORT, REDIS_PORT}
    assert (
        max(port % 1000 for port in ports) - min(port % 1000 for port in ports) < PORT_OFFSET_STEP
    )


def test_order_service_gets_its_peer_addresses() -> None:
    environ = service_environ("order", SHOP, DATABASE, REDIS, "", PERSISTENT.at_offset(100))
    peers = json.loads(environ.pop("DOCKYARD_ORDER_PEERS"))

    assert peers.keys() == set(PARTICIPANTS)
    assert (peers["inventory"], peers["payment"]) == ("127.0.0.1:9213", "127.0.0.1:9212")
    assert environ == {
        "DOCKYARD_ORDER_DATABASE_URL": DATABASE,
        "DOCKYARD_ORDER_REDIS_URL": REDIS,
        "DOCKYARD_ORDER_REDIS_NAMESPACE": "shop",
        "DOCKYARD_ORDER_HTTP_PORT": "8201",
        "DOCKYARD_ORDER_GRPC_PORT": "9201",
        "DOCKYARD_ORDER_ADMIN_HTTP_PORT": "8221",
        "DOCKYARD_ORDER_INTERNAL_GRPC_PORT": "9211",
        "DOCKYARD_ORDER_CARD_PUBLIC_KEY": "public",
    }


def test_replicas_have_own_ports_and_clients_get_all_addresses() -> None:
    persistent = replace(PERSISTENT, replica_ports={"payment-2": [30_001, 30_002, 30_003, 30_004]})
    order = service_environ("order", SHOP, DATABASE, REDIS, "", persistent)
    assert (
        json.loads(order["DOCKYARD_ORDER_PEERS"])["payment"]
        == "ipv4:127.0.0.1:9112,127.0.0.1:30004"
    )
    first, second = (
        service_environ(name, SHOP, DATABASE, REDIS, "", persistent)
        for name in ("payment", "payment-2")
    )
    assert {name: value for name, value in second.items() if first[name] != value} == {
        "DOCKYARD_PAYMENT_HTTP_PORT": "30001",
        "DOCKYARD_PAYMENT_ADMIN_HTTP_PORT": "30002",
        "DOCKYARD_PAYMENT_GRPC_PORT": "30003",
        "DOCKYARD_PAYMENT_INTERNAL_GRPC_PORT": "30004",
    }


def test_only_payment_gets_the_private_card_key() -> None:
    environ = {
        name: service_environ(name, SHOP, DATABASE, REDIS, "", PERSISTENT) for name in SERVICE_NAMES
    }
    assert environ["payment"]["DOCKYARD_PAYMENT_CARD_PRIVATE_KEYS"] == "private"
    assert [name for name, values in environ.items() if "private" in values.values()] == ["payment"]


def test_each_pair_of_peers_shares_its_own_secret() -> None:
    persistent = with_credentials(PERSISTENT, SHOP)
    environ = {
        name: service_environ(name, SHOP, DATABASE, REDIS, "", persistent) for name in SERVICE_NAMES
    }
    secrets = json.loads(environ["order"]["DOCKYARD_ORDER_PEER_SECRETS"])
    assert len(set(secrets.values())) == len([*PARTICIPANTS, "reports"])
    for name in PARTICIPANTS:
        assert json.loads(environ[name][f"DOCKYARD_{name.upper()}_PEER_SECRETS"]) == {
            "order": secrets[name]
        }
        assert json.loads(environ[name][f"DOCKYARD_{name.upper()}_CALLERS"]) == ["order"]
    assert "DOCKYARD_ORDER_CALLERS" not in environ["order"]
    assert with_credentials(persistent, SHOP) == persistent


@pytest.mark.parametrize(
    "variable", ["DOCKYARD_ORDER_AUTH_ISSUER", "DOCKYARD_ORDER_AUTH_ISSUER_FILE"]
)
@pytest.mark.parametrize("source", ["--set", "environment", "dockyard.toml"])
def test_only_services_without_an_issuer_get_the_development_key(
    monkeypatch: pytest.MonkeyPatch, source: str, variable: str
) -> None:
    issuer, system = {variable: "https://login.example"}, SHOP
    if source == "environment":
        monkeypatch.setenv(variable, issuer[variable])
    elif source == "dockyard.toml":
        system = replace(
            SHOP,
            services={**SHOP.services, "order": replace(SHOP.services["order"], environ=issuer)},
        )
    persistent = with_credentials(PERSISTENT, system)
    state = RecordedPlatformState(
        system=system, persistent=persistent, database_urls=dict.fromkeys(SERVICE_NAMES, DATABASE)
    )
    order = process_environ("order", state, issuer if source == "--set" else {})
    assert "DOCKYARD_ORDER_AUTH_DEVELOPMENT_KEY" not in order
    key = process_environ("payment", state)["DOCKYARD_PAYMENT_AUTH_DEVELOPMENT_KEY"]
    assert key.startswith("-----BEGIN PUBLIC KEY-----")


def test_services_do_not_inherit_the_users_token() -> None:
    assert inherited_environ({"DOCKYARD_TOKEN": "secret", "LANG": "C"}).keys() == {
        "LANG",
        "no_proxy",
    }


def test_psp_gets_no_grpc_or_redis_settings() -> None:
    assert service_environ("psp", SHOP, DATABASE, REDIS, "", PERSISTENT) == {
        "DOCKYARD_PSP_DATABASE_URL": DATABASE,
        "DOCKYARD_PSP_HTTP_PORT": "8109",
        "DOCKYARD_PSP_ADMIN_HTTP_PORT": "8129",
        "DOCKYARD_PSP_PEERS": '{"payment": "http://127.0.0.1:8102"}',
    }


def test_card_keys_command_generates_a_matching_pair() -> None:
    keys = json.loads(CliRunner().invoke(create_app(), ["card-keys", "--json"]).output)
    encrypted = EnvelopeEncryptor(
        keys["DOCKYARD_ORDER_CARD_PUBLIC_KEY"], ManualClock().monotonic
    ).encrypt("tok_ok", "ord_1")
    assert (
        EnvelopeDecryptor([keys["DOCKYARD_PAYMENT_CARD_PRIVATE_KEYS"]]).decrypt(encrypted, "ord_1")
        == "tok_ok"
    )


@pytest.mark.parametrize("name", SERVICE_NAMES)
def test_otlp_endpoint_is_passed_to_every_service(name: str) -> None:
    environ = service_environ(name, SHOP, DATABASE, REDIS, "http://127.0.0.1:4317", PERSISTENT)
    assert environ["OTEL_EXPORTER_OTLP_ENDPOINT"] == "http://127.0.0.1:4317"


def test_overriding_a_managed_variable_is_rejected() -> None:
    managed = service_environ("order", SHOP, DATABASE, REDIS, "", PERSISTENT)
    user_environ = {
        "DOCKYARD_ORDER_LOG_LEVEL": "DEBUG",
        "OTEL_EXPORTER_OTLP_ENDPOINT": "http://elsewhere",
    }
    with pytest.raises(
        HostEnvironmentError, match=r"^unset DOCKYARD_ORDER_HTTP_PORT: `dockyard up` manages"
    ):
        check_no_overrides(managed, {**user_environ, "DOCKYARD_ORDER_HTTP_PORT": "80"})


def test_ready_timeout_scales_with_the_process_count(tmp_path: Path) -> None:
    order, home = SHOP.services["order"], PlatformHomeDirectory(tmp_path)
    specs = []
    for count in (PROCESSES_PER_READY_TIMEOUT, 2 * PROCESSES_PER_READY_TIMEOUT):
        options = PlatformOptions(services=("order",), replicas={"order": count}, system=SHOP)
        specs.append(
            service_spec("order", order, home, options, environ=dict, should_fork=lambda: False)
        )
    assert [spec.ready_timeout_seconds for spec in specs] == [
        READY_TIMEOUT_SECONDS,
        2 * READY_TIMEOUT_SECONDS,
    ]
