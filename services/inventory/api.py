"""The REST API of the inventory service."""

from typing import Annotated

import msgspec
from fastapi import APIRouter, Query, Security
from pydantic import Field

from dockyard import IdempotencyKey, authenticate
from dockyard.grpc import to_message
from dockyard.http import RequestBody, ResponseBody, StrictJsonRoute
from inventory import commands, queries
from inventory.checkout_step import deduct_stock as deduction
from inventory.domain import (
    MAX_LINES,
    MAX_ON_HAND,
    MAX_PRODUCTS,
    MAX_QUANTITY,
    Delivery,
    NewProducts,
)
from shop.fields import ID, TEXT, Sku
from shop.inventory.v1.inventory_pb2 import DeductStock
from shop.schemas import MoneyOut, NewTransactionId, PageToken, PriceIn, TransactionId
from shop.scopes import CATALOGUE

# A request with 1,000 products has about 150 KiB.
MAX_PRODUCTS_BODY_BYTES = 256 * 1024
# The SKUs of a lookup must fit in the URL, which many proxies limit to 8 KiB. The gRPC API accepts more.
MAX_SKUS_IN_URL = 100


router = APIRouter(
    prefix="/v1",
    tags=["inventory"],
    route_class=StrictJsonRoute,
    dependencies=[Security(authenticate, scopes=[CATALOGUE])],
)


class ProductIn(RequestBody):
    sku: Annotated[
        str,
        ID,
        Field(description="The stock keeping unit (SKU) that orders refer to.", examples=["chair"]),
    ]
    name: Annotated[str, TEXT, Field(description="The display name.", examples=["Office chair"])]
    price: PriceIn = Field(description="The price of one unit. It may be zero.")
    on_hand: int = Field(
        default=0,
        ge=0,
        le=MAX_ON_HAND,
        description="The initial stock. Ignored if the product exists.",
        examples=[100],
    )


class CreateProductsIn(RequestBody):
    products: list[ProductIn] = Field(
        min_length=1, max_length=MAX_PRODUCTS, description="The products to create or update."
    )


class StockDeliveryIn(RequestBody):
    quantity: int = Field(
        ge=1, le=MAX_ON_HAND, description="The number of units delivered.", examples=[10]
    )


class DeductionLineIn(RequestBody):
    sku: Sku
    quantity: int = Field(ge=1, le=MAX_QUANTITY, description="The number of units.", examples=[1])


class DeductionIn(RequestBody):
    """Request body with the stock to deduct for one distributed transaction."""

    transaction_id: NewTransactionId = None
    lines: list[DeductionLineIn] = Field(
        min_length=1,
        max_length=MAX_LINES,
        description="The products to deduct: all of them or none.",
    )


class DeductionLineOut(ResponseBody):
    sku: str
    quantity: int


class ProductOut(ResponseBody):
    sku: str
    name: str
    price: MoneyOut
    on_hand: int
    reserved: int
    sold: int
    received: int
    revision: int


class CreatedProductsOut(ResponseBody):
    products: list[ProductOut]


class ProductPageOut(ResponseBody):
    products: list[ProductOut]
    next_page_token: str


class StockMovementOut(ResponseBody):
    transaction_id: str
    lines: list[DeductionLineOut]


@router.post("/products", status_code=201, max_body_size=MAX_PRODUCTS_BODY_BYTES)
async def create_products(body: CreateProductsIn, key: IdempotencyKey) -> CreatedProductsOut:
    """Create products with their initial stock.

    If a product already exists, its name and price are updated and its stock is unchanged.
    """
    request = msgspec.convert(body.model_dump(), NewProducts)
    await commands.create_products(request, key=key)

    products = await queries.get_products(request.skus)
    return CreatedProductsOut(products=ProductOut.from_objects(products))


@router.get("/products/{sku}")
async def get_product(sku: Sku) -> ProductOut:
    """Get a product with its price and stock."""
    product = await queries.get_product(sku)
    return ProductOut.model_validate(product)


@router.get("/products")
async def list_products(
    sku: Annotated[
        list[Sku],
        Query(
            default_factory=list,
            max_length=MAX_SKUS_IN_URL,
            description="Return only these SKUs. Unknown ones are omitted.",
        ),
    ],
    page_size: Annotated[int, Query(ge=1, le=queries.MAX_PAGE_SIZE)] = queries.PAGE_SIZE,
    page_token: PageToken = "",
) -> ProductPageOut:
    """List all products in SKU order, or look up specific SKUs."""
    if sku:
        products = await queries.get_products(sku)
        return ProductPageOut(products=ProductOut.from_objects(products), next_page_token="")

    page, next_page_token = await queries.list_products(page_token, page_size)
    return ProductPageOut(products=ProductOut.from_objects(page), next_page_token=next_page_token)


@router.post("/products/{sku}/receipts", status_code=201)
async def receive_stock(sku: Sku, body: StockDeliveryIn, key: IdempotencyKey) -> ProductOut:
    """Add a delivery to a product's stock."""
    await commands.receive_stock(Delivery(sku, body.quantity), key=key)

    product = await queries.get_product(sku)
    return ProductOut.model_validate(product)


@router.post("/deductions", status_code=201)
async def deduct_stock(body: DeductionIn, key: IdempotencyKey) -> StockMovementOut:
    """Deduct stock for a distributed transaction, such as an order. If any product is short, none is deducted."""
    request = to_message(DeductStock, lines=body.lines)
    deducted = await deduction(request, transaction_id=body.transaction_id, key=key)

    lines = DeductionLineOut.from_objects(deducted.lines)
    transaction_id = body.transaction_id or deduction.transaction_id_for(key)
    return StockMovementOut(transaction_id=transaction_id, lines=lines)


@router.post("/deductions/{transaction_id:path}/restock")
async def restock(transaction_id: TransactionId, key: IdempotencyKey) -> StockMovementOut:
    """Return the units that a distributed transaction deducted to stock.

    If the transaction has not deducted anything yet, a later deduction for it is rejected. An order's
    deduction cannot be reversed here: cancel the order instead.
    """
    returned = await deduction.undo(transaction_id, key=key)
    lines = DeductionLineOut.from_objects(returned.lines if returned else [])
    return StockMovementOut(transaction_id=transaction_id, lines=lines)
