"""Conversion between database rows and inventory's products and deductions."""

import msgspec

from inventory.domain import DeductionLine, DeductionStatus, Product
from inventory.ports import Deduction
from shop.money import Money

PRODUCT_COLUMNS = "sku, name, price_minor, currency, on_hand, reserved, sold, received, revision"
DEDUCTION_COLUMNS = "transaction_id, lines::text, status"

_decode_lines = msgspec.json.Decoder(tuple[DeductionLine, ...]).decode


def product_from_row(  # noqa: PLR0913, PLR0917  (one for each column)
    sku: str,
    name: str,
    price_minor: int,
    currency: str,
    on_hand: int,
    reserved: int,
    sold: int,
    received: int,
    revision: int,
) -> Product:
    return Product(sku, name, Money(price_minor, currency), on_hand, reserved, sold, received, revision)


def deduction_from_row(transaction_id: str, lines: str, status: str) -> Deduction:
    return Deduction(transaction_id, _decode_lines(lines), DeductionStatus(status))


def encode_lines(deduction: Deduction) -> str:
    """Encode a stock deduction's lines (SKU and quantity) as JSON for the `lines` database column."""
    return msgspec.json.encode(deduction.lines).decode()
