"""Tests for the table and JSON output of `dockyard compare`."""

import os
from io import StringIO

import msgspec
from rich.console import Console

from lab.compare.plan import COORDINATION_MODES
from lab.compare.result import ComparisonResult, encode_schema
from lab.compare.result_table import render_comparison
from tests.lab.compare.unit.result_factories import (
    make_comparison,
    make_mode_result,
    with_violations,
)
from tests.support.shop_system import ROOT


def render_text(result: ComparisonResult) -> str:
    console = Console(width=160, file=StringIO(), record=True)
    console.print(render_comparison(result))
    return console.export_text()


def test_table_shows_every_mode_and_its_customer_statements() -> None:
    text = render_text(make_comparison())

    assert all(name in text for name in COORDINATION_MODES)
    assert "charge, refund" in text and "1234.56" in text
    assert "all guarantees hold" in text


def test_failing_mode_is_reported_with_its_violated_rules() -> None:
    text = render_text(make_comparison(with_violations(make_mode_result("tcc"))))

    assert (
        "tcc violated its guarantees: G4 charge-not-refunded, G4 stock-not-released, G1 abandoned"
        in text
    )


def test_json_names_its_schema_and_round_trips() -> None:
    result = make_comparison()

    encoded = msgspec.json.encode(result)

    assert msgspec.json.decode(encoded, type=ComparisonResult) == result
    assert msgspec.json.decode(encoded)["schema"] == "shop.compare/2"
    assert [mode["coordination"] for mode in msgspec.json.decode(encoded)["modes"]] == list(
        COORDINATION_MODES
    )


def test_shipped_schema_matches_the_result_types() -> None:
    schema_path = ROOT / "lab/compare/schema.json"
    if os.environ.get("DOCKYARD_REWRITE_TRANSCRIPTS"):
        schema_path.write_bytes(encode_schema())

    assert schema_path.read_bytes() == encode_schema()
