"""The gRPC API of the cart service, with the same operations as its REST API."""

from typing import Any

from google.protobuf.json_format import MessageToDict
from google.protobuf.message import Message
from pydantic import BaseModel, ValidationError

from cart import current, handlers
from cart.schemas import CartOut, CheckoutIn, EditsIn, QuantityIn
from cart.service import service
from cart.store import Consistency
from dockyard import InvalidRequestError
from dockyard.auth import allow_users, current_caller
from shop.cart.v1 import cart_pb2 as pb
from shop.cart.v1.cart_pb2_grpc import CartServiceServicer
from shop.fields import ID, invalid_field_error

LEVELS = {
    pb.CONSISTENCY_UNSPECIFIED: None,
    pb.CONSISTENCY_ONE: Consistency.ONE,
    pb.CONSISTENCY_QUORUM: Consistency.QUORUM,
    pb.CONSISTENCY_ALL: Consistency.ALL,
}


class CartServicer(CartServiceServicer):
    @allow_users()
    async def GetCart(self, request: pb.GetCartRequest, context: Any) -> pb.GetCartResponse:
        cart_id = ID.check("cart_id", request.cart_id)
        cart = await handlers.get_cart(cart_id, _get_level(request))
        return pb.GetCartResponse(cart=_to_message(cart))

    @allow_users()
    async def EditCart(self, request: pb.EditCartRequest, context: Any) -> pb.EditCartResponse:
        async with service.rate_limited(handlers.edit_rate(), current_caller().id):
            cart_id = ID.check("cart_id", request.cart_id)
            body = _to_body(EditsIn, request)

            cart = await handlers.edit_cart(cart_id, body, _get_level(request))
            return pb.EditCartResponse(cart=_to_message(cart))

    @allow_users()
    async def CheckoutCart(
        self, request: pb.CheckoutCartRequest, context: Any
    ) -> pb.CheckoutCartResponse:
        cart_id = ID.check("cart_id", request.cart_id)
        body = _to_body(CheckoutIn, request)

        cart = await handlers.checkout(cart_id, body, _get_authorization(context))
        return pb.CheckoutCartResponse(cart=_to_message(cart))

    @allow_users()
    async def GetCurrentCart(
        self, request: pb.GetCurrentCartRequest, context: Any
    ) -> pb.GetCurrentCartResponse:
        cart = await current.get_current_cart(_get_authorization(context))
        return pb.GetCurrentCartResponse(cart=_to_message(cart))

    @allow_users()
    async def SetItem(self, request: pb.SetItemRequest, context: Any) -> pb.SetItemResponse:
        async with service.rate_limited(handlers.edit_rate(), current_caller().id):
            sku = ID.check("sku", request.sku)
            body = _to_body(QuantityIn, request)

            cart = await current.set_item(sku, body.quantity, _get_authorization(context))
            return pb.SetItemResponse(cart=_to_message(cart))


def _get_authorization(context: Any) -> str:
    return str(dict(context.invocation_metadata())["authorization"])


def _get_level(request: pb.GetCartRequest | pb.EditCartRequest) -> Consistency | None:
    if request.consistency not in LEVELS:
        raise invalid_field_error("consistency", "must be a value of the enum Consistency")
    return LEVELS[request.consistency]


def _to_body[BodyT: BaseModel](body_type: type[BodyT], request: Message) -> BodyT:
    """Convert a request to the REST API's body, so that both APIs have the same limits."""
    fields = MessageToDict(
        request, always_print_fields_with_no_presence=True, preserving_proto_field_name=True
    )
    body_fields = {name: fields[name] for name in body_type.model_fields if name in fields}

    try:
        return body_type.model_validate(body_fields)
    except ValidationError as error:
        violations = {".".join(map(str, item["loc"])): item["msg"] for item in error.errors()[:20]}
        path, requirement = next(iter(violations.items()))
        raise InvalidRequestError(f"{path} {requirement}", fields=violations) from None


def _to_message(cart: CartOut) -> pb.Cart:
    return pb.Cart(**cart.model_dump())
