"""The checkout, which places one order however often its form is sent.

The page's address has the cart's id, and its form has the cart's version. The cart service uses that id as the order's
idempotency key. So a double click, a reload, Back, a second tab and a retry after a lost response all find one order.
"""

import json
from collections.abc import Mapping
from typing import Annotated, Any

from fastapi import APIRouter, Form, Request, Response, Security
from pydantic import BaseModel, Json, field_validator

from dockyard import DockyardError, InvalidRequestError, anonymous
from shop.coordination_modes import DEVELOPMENT_MODES, MODE_DESCRIPTIONS, CoordinationMode
from shop.fields import ID
from storefront.backend import add_products, carts, optional
from storefront.notices import Notice, describe
from storefront.pages import redirect, render
from storefront.session import SIGNED_IN

ADDRESS_FIELDS = {"name", "street", "city", "postcode", "zone"}
MODES = {mode.value: text for mode, text in MODE_DESCRIPTIONS.items() if mode in DEVELOPMENT_MODES}

CartId = Annotated[str, ID]

router = APIRouter()


class CheckoutForm(BaseModel):
    """The form as the customer has filled it in. The services check its values."""

    version: Json[dict[str, int]]
    name: str = ""
    street: str = ""
    city: str = ""
    postcode: str = ""
    zone: str = ""
    card_token: str = ""
    coordination: str = CoordinationMode.ORCHESTRATED.value

    @field_validator("name", "street", "city", "postcode", "card_token")
    @classmethod
    def _tidy_spaces(cls, text: str) -> str:
        """Pasted text often has tabs or extra spaces, which the customer cannot see."""
        return " ".join(text.split())


@router.get("/checkout/{cart_id}", dependencies=[SIGNED_IN])
async def show_checkout(request: Request, cart_id: CartId) -> Response:
    cart = await carts.get(request, f"/v1/carts/{cart_id}")
    form = CheckoutForm.model_validate({"version": json.dumps(cart["version"])})
    return await _render_form(request, form, cart)


# The cart service checks the token. A rule here would refuse an expired one before the form could be shown again.
@router.post("/checkout/{cart_id}", dependencies=[Security(anonymous)])
async def place_order(
    request: Request, cart_id: CartId, form: Annotated[CheckoutForm, Form()]
) -> Response:
    """Order the cart that the form names. Looking up the current cart would let a repeat order the next one too."""
    body = {
        "seen": form.version,
        "ship_to": form.model_dump(include=ADDRESS_FIELDS),
        "card_token": form.card_token,
        "coordination": form.coordination,
    }

    try:
        ordered = await carts.send(request, "POST", f"/v1/carts/{cart_id}/checkout", body)
    except DockyardError as error:
        if error.code == "cart-ordered":
            return _redirect_to_earlier_order(request, error.details["order_id"])

        # If the result was in doubt, the cart may already name its order.
        cart = await optional(carts.get(request, f"/v1/carts/{cart_id}"))
        problems = error.fields if isinstance(error, InvalidRequestError) else {}
        return await _render_form(request, form, cart, describe(error), problems)

    return redirect(request, f"/orders/{ordered['order_id']}")


async def _render_form(
    request: Request,
    form: CheckoutForm,
    cart: Any,
    notice: Notice | None = None,
    problems: Mapping[str, str] = {},
) -> Response:
    """Show the form with the customer's input. `cart` is None if it cannot be read at present."""
    if cart and cart["order_id"]:
        return _redirect_to_earlier_order(request, cart["order_id"])
    if cart and not cart["items"]:
        return redirect(request, "/cart")

    # The form must carry the version whose items the page shows.
    version = cart["version"] if cart else form.version
    lines = await add_products(request, cart["items"]) if cart else []

    return await render(
        request,
        "checkout.html",
        notice,
        form=form,
        version=json.dumps(version),
        has_changed=version != form.version,
        lines=lines,
        problems=problems,
        modes=MODES,
    )


def _redirect_to_earlier_order(request: Request, order_id: str) -> Response:
    return redirect(request, f"/orders/{order_id}?earlier=true")
