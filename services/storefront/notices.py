"""The words in which a visitor learns of an error.

No notice says that a request had no effect: an earlier attempt, whose response was lost, may have had one.
"""

import math
from dataclasses import dataclass

from dockyard import (
    DockyardError,
    InDoubtError,
    InvalidRequestError,
    NotFoundError,
    OverloadedError,
    PermissionDeniedError,
    UnauthenticatedError,
    UnavailableError,
)

TITLES = {
    "cart-changed": "Your cart has changed",
    "cart-empty": "Your cart is empty",
    "cart-too-large": "Your cart is full",
    "already-shipped": "This order is already on its way",
    "too-many-unfinished-orders": "Your earlier orders are still in progress",
    "too-many-failed-orders": "Several of your recent orders did not go through",
}
TEXTS = {
    "cart-changed": "Please check it, and then place your order.",
    "cart-empty": "Please add a product first.",
}


@dataclass(frozen=True)
class Notice:
    """A message above a page. `can_retry` is true if it may help to send the same request again."""

    status: int
    title: str
    text: str
    can_retry: bool = False
    retry_after_seconds: int = 0


def describe(error: DockyardError) -> Notice:
    match error:
        case InDoubtError():
            text = "Your request may have gone through. It is safe to send it again: it will count only once."
            return Notice(202, "We are still waiting for an answer", text, can_retry=True)
        case UnavailableError():
            seconds = math.ceil(error.retry_after_seconds or 1)
            status = 429 if isinstance(error, OverloadedError) else 503
            title = TITLES.get(error.code, "We are busy at the moment")
            text = f"Please try again in {_format_wait(seconds)}."
            return Notice(status, title, text, can_retry=True, retry_after_seconds=seconds)
        case UnauthenticatedError():
            text = "Sign in again, and then come back to this tab. Your input is kept."
            return Notice(401, "Your session has ended", text, can_retry=True)
        case PermissionDeniedError():
            return Notice(403, "You may not open this page", _to_sentence(error.message))
        case NotFoundError():
            return Notice(404, "We could not find this page", "Please check its address.")
        case InvalidRequestError(fields=fields):
            text = "Please correct the marked fields." if fields else _to_sentence(error.message)
            return Notice(422, "Something is not quite right", text)
        case _:
            title = TITLES.get(error.code, "This is not possible")
            return Notice(409, title, TEXTS.get(error.code, _to_sentence(error.message)))


def _format_wait(seconds: int) -> str:
    if seconds > 90:
        return f"{math.ceil(seconds / 60)} minutes"
    return f"{seconds} seconds" if seconds > 1 else "a second"


def _to_sentence(message: str) -> str:
    return f"{message[:1].upper()}{message[1:]}."
