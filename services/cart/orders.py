"""The calls to the order service with which a cart becomes an order."""

from collections.abc import Mapping
from typing import Any, NamedTuple

import httpx

from cart.schemas import CheckoutIn
from cart.service import service
from cart.store import CartKey
from dockyard import (
    ConflictError,
    DockyardError,
    IdempotencyKeyReusedError,
    InDoubtError,
    InvalidRequestError,
    OverloadedError,
    RequestInProgressError,
    UnauthenticatedError,
    UnavailableError,
)
from dockyard.resilience import retry_after_seconds

# The customer retries, so that a refusal under overload reaches them at once.
order_service = service.http_client("order", max_attempts=1)

# The statuses with which the order service says that this request placed no order.
ERRORS: Mapping[int, type[DockyardError]] = {
    401: UnauthenticatedError,
    409: RequestInProgressError,
    429: OverloadedError,
    503: UnavailableError,
}


class CartOrder(NamedTuple):
    """The order of a cart. `is_same` is false if its items, card, address or mode differ from the request's."""

    order_id: str
    is_same: bool


class OrderState(NamedTuple):
    """An order's status, and the quantity of each of its products."""

    status: str
    items: dict[str, int]


async def place_order(
    key: CartKey, items: Mapping[str, int], checkout: CheckoutIn, authorization: str
) -> CartOrder:
    """Place an order with the customer's own token, unless the cart already has one.

    The cart's id is the idempotency key. The order service therefore decides between concurrent checkouts of a cart,
    which a store that merges cannot do.

    Raises:
        RequestInProgressError: If another checkout of the cart is being stored.
        InDoubtError: If the order may have been placed. A retry returns it.
    """
    lines = [{"sku": sku, "quantity": quantity} for sku, quantity in items.items()]
    response = await order_service().post(
        "/v1/orders",
        json={"lines": lines, **checkout.model_dump(exclude={"seen"})},
        headers={"Authorization": authorization, "Idempotency-Key": f"cart:{key.cart_id}"},
    )

    if response.is_success:
        return CartOrder(response.json()["order_id"], is_same=True)
    if response.status_code != 422:
        raise _to_error(response)

    problem = response.json()
    if problem["code"] != IdempotencyKeyReusedError.default_code:
        raise _to_invalid_request(problem)
    if order_id := problem.get("details", {}).get("order_id"):
        return CartOrder(order_id, is_same=False)
    raise RequestInProgressError("another checkout of this cart is in progress; repeat the request")


async def order_matches(
    order_id: str, items: Mapping[str, int], checkout: CheckoutIn, authorization: str
) -> bool:
    """Return whether one of the customer's orders has these items, and the checkout's address and mode."""
    # The first version comes from the event store, so it is there even if the read model lags.
    order = await _read_order(order_id, authorization, as_of="1")

    return bool(
        _to_items(order) == items
        and order["ship_to"] == checkout.ship_to.model_dump()
        and order["coordination"] == checkout.coordination
    )


async def get_order(order_id: str, authorization: str) -> OrderState:
    """Return the present state of one of the customer's orders."""
    order = await _read_order(order_id, authorization)
    return OrderState(order["status"], _to_items(order))


async def _read_order(order_id: str, authorization: str, **params: str) -> Any:
    response = await order_service().get(
        f"/v1/orders/{order_id}", params=params, headers={"Authorization": authorization}
    )
    if not response.is_success:
        raise _to_error(response)
    return response.json()


def _to_items(order: Any) -> dict[str, int]:
    return {line["sku"]: line["quantity"] for line in order["lines"]}


def _to_invalid_request(problem: Any) -> InvalidRequestError:
    """Convert the order service's 422. Of the fields that it can refuse, a checkout has only the mode."""
    fields = {}
    for error in problem.get("errors", ()):
        if error["pointer"].endswith("/coordination"):
            fields["coordination"] = error["detail"]

    message = f"the order service refused the order: {problem['detail']}"
    return InvalidRequestError(message, code=problem["code"], fields=fields)


def _to_error(response: httpx.Response) -> DockyardError:
    code = ""
    message = f"the order service responded with {response.status_code}; repeat the request"

    is_problem = response.headers.get("Content-Type") == "application/problem+json"
    if response.status_code in {409, 429} and is_problem:
        # The customer needs to know which limit applies, or that their data is being erased.
        problem = response.json()
        code = problem["code"]
        message = problem["detail"]

    if response.status_code == 409 and code and "Retry-After" not in response.headers:
        return ConflictError(message, code=code)

    error_class = ERRORS.get(response.status_code, InDoubtError)
    return error_class(message, code=code, retry_after_seconds=retry_after_seconds(response))
