"""Tests that CLI tables fit the terminal without splitting words, and that they escape their cells."""

from io import StringIO

import pytest
from rich.console import Console

from dockyard_cli.tables import PlainTextLine, ResponsiveTable

ORDER = "ord_01a283941b2d74f4895bdfea514cf646"
PAYMENT = "pay_973ce9e5d3bc0b7a06fc1a34866c56b5"
WIDTHS = (20, 40, 60, 80, 100, 200)


def render(
    renderable: ResponsiveTable | PlainTextLine, width: int, *, terminal: bool = True
) -> str:
    out = StringIO()
    Console(
        file=out, width=width, force_terminal=terminal, color_system=None, legacy_windows=False
    ).print(renderable, crop=False)
    return out.getvalue()


def orders_table(rows: int = 1) -> ResponsiveTable:
    table = ResponsiveTable(
        "order", "status", "total", "payment", title=f"the outcome of {ORDER}", right=("total",)
    )
    for _ in range(rows):
        table.add_row(ORDER, "rejected: the card was declined by its bank", "49.99 EUR", PAYMENT)
    return table


@pytest.mark.parametrize("width", WIDTHS)
def test_ids_are_never_split_at_any_width(width: int) -> None:
    output = render(orders_table(), width)
    assert (output.count(ORDER), output.count(PAYMENT)) == (2, 1)
    assert {"rejected:", "the", "card", "was", "declined", "by", "its", "bank"} <= set(
        output.split()
    )


@pytest.mark.parametrize("width", [40, 60, 80, 100, 200])
def test_lines_fit_the_terminal_width(width: int) -> None:
    assert max(map(len, render(orders_table(), width).splitlines())) <= width


@pytest.mark.parametrize("width", WIDTHS)
def test_piped_output_has_one_line_per_row(width: int) -> None:
    lines = render(orders_table(3), width, terminal=False).splitlines()
    assert len(lines) == 5
    assert lines[2] == f"{ORDER}  rejected: the card was declined by its bank  49.99 EUR  {PAYMENT}"


def test_cells_are_escaped_and_not_parsed_as_markup() -> None:
    table = ResponsiveTable("operator", "reason")
    table.add_row("[red]olga", "because\x1b[2J\nof \u202ethis")
    for width in (20, 80):
        assert "[red]olga" in render(table, width)
        assert "because\\x1b[2J\\nof" in render(table, width)
    assert render(PlainTextLine("[bold]ada\x07"), 80) == "[bold]ada\\x07\n"


def test_numbers_are_aligned_to_the_right() -> None:
    table = ResponsiveTable("step", "ms", right=("ms",))
    table.add_row("placed", "7")
    table.add_row("ended", "1,250")
    assert render(table, 80, terminal=False).splitlines() == [
        "step       ms",
        "placed      7",
        "ended   1,250",
    ]


def test_a_narrow_table_keeps_each_value_with_its_name() -> None:
    lines = [line.strip() for line in render(orders_table(), 60).splitlines()]
    assert lines[-2:] == ["total 49.99 EUR", f"payment {PAYMENT}"]
