"""The error codes of the cart service, which it explains at `/problems`."""

from dockyard import ConflictError
from dockyard.http import document_error

document_error(
    "cart-changed", "The cart is not at the version that the customer confirmed.", ConflictError
)
document_error("cart-empty", "The cart has no items to order.", ConflictError)
document_error(
    "cart-incomplete", "The cart has edits whose predecessors have not arrived.", ConflictError
)
document_error(
    "cart-ordered", "An order has been placed from this cart. Use a new cart.", ConflictError
)
document_error(
    "cart-too-large",
    "The cart would have too many products, devices or stored edits.",
    ConflictError,
)
document_error(
    "edit-conflict", "The device has sent a different edit with the same counter.", ConflictError
)
document_error(
    "too-many-carts",
    "The customer has too many carts that are neither ordered nor expired.",
    ConflictError,
)
