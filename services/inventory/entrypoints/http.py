"""The REST API of the inventory service."""

from typing import Annotated

from fastapi import APIRouter, Depends, Query
from pydantic import Field

from dockyard.http.app import idempotency_key
from dockyard.http.json_bodies import PageToken, RequestBody, ResponseBody, StrictJsonRoute
from dockyard.participant.audit_trail_responses import AuditTrailOut, trail_to_response
from dockyard.validation import TRANSACTION_ID
from inventory.application import InventoryApplicationService
from inventory.domain import LINES_MAX, ON_HAND_MAX, QUANTITY_MAX, DeductionLine, new_product
from inventory.handlers import DEDUCT_STOCK
from shop.fields import CURRENCY, ID, TEXT
from shop.money import Money

PAGE_SIZE_MAX = 1000
PRODUCTS_MAX = 1000
# A request with 1,000 products has about 150 KiB.
PRODUCTS_BODY_BYTES_MAX = 256 * 1024
RESTOCK = "restock"

Sku = Annotated[str, ID, Field(description="The product's stock keeping unit (SKU).", examples=["lamp"])]
TransactionId = Annotated[
    str,
    TRANSACTION_ID,
    Field(description="A transaction id. A checkout uses the id of its order.", examples=["example-1"]),
]
IdempotencyKey = Annotated[str, Depends(idempotency_key)]


class MoneyIn(RequestBody):
    minor_units: int = Field(
        gt=0,
        le=10**12,
        description="The amount in the currency's minor unit: 4999 is 49.99 EUR, but 4999 JPY.",
        examples=[4999],
    )
    currency: Annotated[str, CURRENCY, Field(description="ISO 4217 currency code.", examples=["EUR"])]


class ProductIn(RequestBody):
    sku: Annotated[
        str,
        ID,
        Field(description="The stock keeping unit (SKU) that orders refer to.", examples=["chair"]),
    ]
    name: Annotated[str, TEXT, Field(description="The display name.", examples=["Office chair"])]
    price: MoneyIn = Field(description="The price of one unit.")
    on_hand: int = Field(
        default=0, ge=0, le=ON_HAND_MAX, description="The initial stock. Ignored if the product exists.", examples=[100]
    )


class CreateProductsIn(RequestBody):
    products: list[ProductIn] = Field(
        min_length=1, max_length=PRODUCTS_MAX, description="The products to create or update."
    )


class StockDeliveryIn(RequestBody):
    quantity: int = Field(ge=1, le=ON_HAND_MAX, description="The number of units delivered.", examples=[10])


class DeductionLineIn(RequestBody):
    sku: Sku
    quantity: int = Field(ge=1, le=QUANTITY_MAX, description="The number of units.", examples=[1])


class DeductionIn(RequestBody):
    """Request body with the stock to deduct for one transaction."""

    transaction_id: TransactionId | None = Field(
        default=None,
        description="Identifies the transaction, so that it can be compensated. Defaults to `key:<Idempotency-Key>`.",
        examples=["example-1"],
    )
    lines: list[DeductionLineIn] = Field(
        min_length=1, max_length=LINES_MAX, description="The products to deduct: all of them or none."
    )


class MoneyOut(ResponseBody):
    minor_units: int
    currency: str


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


def create_router(application: InventoryApplicationService) -> APIRouter:
    """Create the router with the REST endpoints of the inventory service."""
    routes = APIRouter(prefix="/v1", tags=["inventory"], route_class=StrictJsonRoute)

    @routes.post("/products", status_code=201, max_body_size=PRODUCTS_BODY_BYTES_MAX)
    async def create_products(body: CreateProductsIn, key: IdempotencyKey) -> CreatedProductsOut:
        """Create products with their initial stock.

        If a product already exists, its name and price are updated and its stock is unchanged.
        """
        products = [
            new_product(item.sku, item.name, Money(item.price.minor_units, item.price.currency), item.on_hand)
            for item in body.products
        ]
        return CreatedProductsOut(products=ProductOut.from_objects(await application.create_products(key, products)))

    @routes.get("/products/{sku}")
    async def get_product(sku: Sku) -> ProductOut:
        """Get a product with its price and stock."""
        return ProductOut.model_validate(await application.get_product(sku))

    @routes.get("/products")
    async def list_products(
        sku: Annotated[
            list[Sku], Query(default_factory=list, description="Return only these SKUs. Unknown ones are omitted.")
        ],
        page_size: Annotated[int, Query(ge=1, le=PAGE_SIZE_MAX)] = 100,
        page_token: PageToken = "",
    ) -> ProductPageOut:
        """List all products in SKU order, or look up specific SKUs."""
        if sku:
            return ProductPageOut(
                products=ProductOut.from_objects(await application.get_products(sku)), next_page_token=""
            )
        products, next_page_token = await application.list_products(page_token, page_size)
        return ProductPageOut(products=ProductOut.from_objects(products), next_page_token=next_page_token)

    @routes.post("/products/{sku}/receipts", status_code=201)
    async def receive_stock(sku: Sku, body: StockDeliveryIn, key: IdempotencyKey) -> ProductOut:
        """Add a delivery to a product's stock."""
        return ProductOut.model_validate(await application.receive_stock(key, sku, body.quantity))

    @routes.post("/deductions", status_code=201)
    async def deduct_stock(body: DeductionIn, key: IdempotencyKey) -> StockMovementOut:
        """Deduct stock for a business transaction, such as an order. If any product is short, none is deducted."""
        lines = [DeductionLine(line.sku, line.quantity) for line in body.lines]
        if body.transaction_id is not None:
            await application.idempotency_keys.bind(key, DEDUCT_STOCK, (body.transaction_id, lines))
        transaction_id = body.transaction_id or f"key:{key}"
        result = await application.deduct(transaction_id, lines)
        return StockMovementOut(transaction_id=transaction_id, lines=DeductionLineOut.from_objects(result.lines))

    @routes.post("/deductions/{transaction_id:path}/restock")
    async def restock(transaction_id: TransactionId, key: IdempotencyKey) -> StockMovementOut:
        """Return the units that a transaction deducted to stock.

        If the transaction has not deducted anything yet, a later deduction for it is rejected.
        """
        await application.idempotency_keys.bind(key, RESTOCK, transaction_id)
        result = await application.restock(transaction_id)
        return StockMovementOut(transaction_id=transaction_id, lines=DeductionLineOut.from_objects(result.lines))

    @routes.get("/transactions/{transaction_id:path}/trail")
    async def get_trail(transaction_id: TransactionId) -> AuditTrailOut:
        """Get the history of a transaction's stock changes, including how long stock was held or locked."""
        trail = await application.get_trail(transaction_id)
        return trail_to_response(transaction_id, trail)

    return routes
