"""What services are started with."""

import json
from pathlib import Path

import pytest
from typer.testing import CliRunner

from dockyard.cli import application
from dockyard.local.home import Home
from dockyard.local.keeper import READY_SECONDS
from dockyard.local.problems import EnvironmentProblem
from dockyard.local.process_specs import POSTGRES_PORT, REDIS_PORT, service_spec
from dockyard.local.services import PORTS_APART, at_offset, check_not_set, processes, settings
from dockyard.local.state import Kept
from libs.runtime.sealing import Opener, Sealer
from libs.topology import NAMES, SERVICES
from tests.fakes.manual_clock import ManualClock

DATABASE = "postgresql://dockyard_order:secret@127.0.0.1:5432/dockyard_order"
REDIS = "redis://:secret@127.0.0.1:6379/0"
KEPT = Kept(redis_namespace="shop", card_keys={"card_private_keys": "private", "card_public_key": "public"})


def test_every_service_has_a_schema_and_no_port_is_used_twice() -> None:
    assert all((service.migrations / "versions").is_dir() for service in SERVICES)
    ports = [port for service in SERVICES for port in service.ports]
    assert len(ports) == len(set(ports)) == 18


def test_instances_beside_each_other_share_no_port() -> None:
    ports = {port for service in SERVICES for port in service.ports} | {POSTGRES_PORT, REDIS_PORT}
    assert max(port % 1000 for port in ports) - min(port % 1000 for port in ports) < PORTS_APART


def test_the_order_service_learns_where_the_others_are() -> None:
    assert settings("order", at_offset(100), DATABASE, REDIS, "", KEPT) == {
        "DOCKYARD_ORDER_DATABASE_URL": DATABASE,
        "DOCKYARD_ORDER_REDIS_URL": REDIS,
        "DOCKYARD_ORDER_REDIS_NAMESPACE": "shop",
        "DOCKYARD_ORDER_HTTP_PORT": "8201",
        "DOCKYARD_ORDER_GRPC_PORT": "9201",
        "DOCKYARD_ORDER_ADMIN_HTTP_PORT": "8221",
        "DOCKYARD_ORDER_ADMIN_GRPC_PORT": "9221",
        "DOCKYARD_ORDER_INVENTORY_ADDRESS": "127.0.0.1:9203",
        "DOCKYARD_ORDER_PAYMENT_ADDRESS": "127.0.0.1:9202",
        "DOCKYARD_ORDER_SHIPPING_ADDRESS": "127.0.0.1:9204",
        "DOCKYARD_ORDER_CARD_PUBLIC_KEY": "public",
    }


def test_a_replica_has_ports_of_its_own_and_others_call_all_of_a_service() -> None:
    everywhere = processes(at_offset(0), {"payment-2": [30_001, 30_002, 30_003, 30_004]})
    order = settings("order", everywhere, DATABASE, REDIS, "", KEPT)
    assert order["DOCKYARD_ORDER_PAYMENT_ADDRESS"] == "ipv4:127.0.0.1:9102,127.0.0.1:30003"
    first, second = (settings(name, everywhere, DATABASE, REDIS, "", KEPT) for name in ("payment", "payment-2"))
    assert {name: value for name, value in second.items() if first[name] != value} == {
        "DOCKYARD_PAYMENT_HTTP_PORT": "30001",
        "DOCKYARD_PAYMENT_ADMIN_HTTP_PORT": "30002",
        "DOCKYARD_PAYMENT_GRPC_PORT": "30003",
        "DOCKYARD_PAYMENT_ADMIN_GRPC_PORT": "30004",
    }


def test_payment_alone_gets_the_private_key_for_cards() -> None:
    given = {name: settings(name, at_offset(0), DATABASE, REDIS, "", KEPT) for name in NAMES}
    assert given["payment"]["DOCKYARD_PAYMENT_CARD_PRIVATE_KEYS"] == "private"
    assert [name for name, values in given.items() if "private" in values.values()] == ["payment"]


def test_the_card_processor_knows_neither_grpc_nor_messages() -> None:
    assert settings("psp", at_offset(0), DATABASE, REDIS, "", KEPT) == {
        "DOCKYARD_PSP_DATABASE_URL": DATABASE,
        "DOCKYARD_PSP_HTTP_PORT": "8109",
        "DOCKYARD_PSP_ADMIN_HTTP_PORT": "8129",
    }


def test_the_command_makes_keys_that_belong_together() -> None:
    made = json.loads(CliRunner().invoke(application(), ["card-keys", "--json"]).output)
    sealed = Sealer(made["DOCKYARD_ORDER_CARD_PUBLIC_KEY"], ManualClock().monotonic).seal("tok_ok", "ord_1")
    assert Opener([made["DOCKYARD_PAYMENT_CARD_PRIVATE_KEYS"]]).open(sealed, "ord_1") == "tok_ok"


@pytest.mark.parametrize("name", NAMES)
def test_traces_go_where_the_user_wants_them(name: str) -> None:
    given = settings(name, at_offset(0), DATABASE, REDIS, "http://127.0.0.1:4317", KEPT)
    assert given["OTEL_EXPORTER_OTLP_ENDPOINT"] == "http://127.0.0.1:4317"


def test_what_the_platform_decides_is_not_overridden_silently_and_all_else_is_the_users() -> None:
    decided = settings("order", at_offset(0), DATABASE, REDIS, "", KEPT)
    theirs = {"DOCKYARD_ORDER_LOG_LEVEL": "DEBUG", "OTEL_EXPORTER_OTLP_ENDPOINT": "http://elsewhere"}
    with pytest.raises(EnvironmentProblem, match=r"^DOCKYARD_ORDER_HTTP_PORT is decided by `dockyard up` itself"):
        check_not_set(decided, {**theirs, "DOCKYARD_ORDER_HTTP_PORT": "80"})


def test_processes_that_start_at_once_have_time_for_all_of_them(tmp_path: Path) -> None:
    order = at_offset(0)["order"]
    specs = [service_spec("order", order, Home(tmp_path), dict, times * len(NAMES)) for times in (1, 2)]
    assert [spec.ready_seconds for spec in specs] == [READY_SECONDS, 2 * READY_SECONDS]
