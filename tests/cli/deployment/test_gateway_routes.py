"""Tests of the routes for which the gateway gets admission control. The stage `gateway-overload` runs the result."""

import re
from pathlib import Path
from typing import Any

import pytest
import yaml
from fastapi import Depends, FastAPI
from starlette.convertors import CONVERTOR_TYPES, StringConvertor

from dockyard.resilience import admit
from dockyard_cli.deployment.route_table import build_route_table
from dockyard_cli.system import SystemFileError
from tests.cli.deployment.shedding_project import (
    OTHER_REQUESTS,
    SHEDDING_REQUESTS,
    generate_gateway,
)
from tests.repository.deploy.checkout_files import ROOT

ADMISSION_CONTROL = "envoy.filters.http.admission_control"


def load_route_tables(file: Path) -> dict[str, Any]:
    """Return the routes of each listener that has admission control."""
    tables = {}
    for listener in yaml.safe_load(file.read_bytes())["static_resources"]["listeners"]:
        manager = listener["filter_chains"][0]["filters"][0]["typed_config"]
        if any(item["name"] == ADMISSION_CONTROL for item in manager.get("http_filters", ())):
            tables[listener["name"]] = manager["route_config"]["virtual_hosts"][0]["routes"]

    return tables


def is_filtered(routes: list[Any], method: str, host: str, path: str) -> bool:
    values = {":method": method, ":authority": host, "path": path.partition("?")[0]}
    for route in routes[:-1]:
        matchers = {
            header["name"]: header["string_match"] for header in route["match"].get("headers", ())
        }
        matchers["path"] = route["match"]
        if all(
            re.fullmatch(matcher["safe_regex"]["regex"], values[name])
            for name, matcher in matchers.items()
        ):
            return ADMISSION_CONTROL in route.get("typed_per_filter_config", ())

    return False


def test_only_the_routes_that_shed_load_are_filtered(tmp_path: Path) -> None:
    tables = load_route_tables(generate_gateway(tmp_path))
    assert tables.keys() == {"depot-http"}

    requests = (*SHEDDING_REQUESTS, *OTHER_REQUESTS)
    filtered = tuple(request for request in requests if is_filtered(tables["depot-http"], *request))
    assert filtered == SHEDDING_REQUESTS


@pytest.mark.parametrize("file", ["envoy.yaml", "envoy-tls.yaml"])
def test_the_shop_filters_new_orders_but_not_reads_or_cancellations(file: str) -> None:
    routes = load_route_tables(ROOT / "deploy/gateway" / file)["order-http"]

    assert is_filtered(routes, "POST", "localhost", "/v1/orders")
    assert not is_filtered(routes, "GET", "localhost", "/v1/orders")
    assert not is_filtered(routes, "POST", "localhost", "/v1/orders/7/cancel")


def test_a_service_that_cannot_be_imported_stops_the_generation(tmp_path: Path) -> None:
    with pytest.raises(
        SystemFileError, match=r"routes of depot: .*'missing_library' \(in .*depot.py, line 1\)"
    ):
        generate_gateway(tmp_path, "import missing_library")

    assert not (tmp_path / "deploy").exists()


def test_a_converter_that_envoy_cannot_compile_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    class SlugConverter(StringConvertor):
        regex = "(?!new)[a-z]+"

    monkeypatch.setitem(CONVERTOR_TYPES, "slug", SlugConverter())
    app = FastAPI()
    app.add_api_route("/pages/{name:slug}", lambda: None, dependencies=[Depends(admit)])

    with pytest.raises(SystemFileError, match="only RE2 syntax"):
        build_route_table(app)
