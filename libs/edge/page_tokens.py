"""Where the next page of a list begins, as an opaque token that is good for this list alone."""

import base64
import binascii
import zlib
from collections.abc import Callable
from contextlib import suppress

from libs.kernel.errors import InvalidRequestError
from libs.kernel.field_constraints import FIELD_CONSTRAINTS

PAGE_TOKEN_LENGTH_MAX = FIELD_CONSTRAINTS["page_token"].max_length
# Of a list whose rows are no small ones.
PAGE_SIZE, PAGE_SIZE_MAX = 50, 200


def resolve_page_size(requested: int, default: int = PAGE_SIZE, maximum: int = PAGE_SIZE_MAX) -> int:
    """How many to a page; who asks for 0 leaves it to us. Raises Invalid."""
    size = requested or default
    if not 1 <= size <= maximum:
        raise InvalidRequestError(f"page_size is 1 to {maximum}, not {size}")
    return size


def encode_page_token(key: str, *scope: str) -> str:
    """The key of the next page as an opaque token; "" stays "": the last page.

    `listed` is what the pages are of, and by which filter: the token is good for nothing else.
    """
    return base64.urlsafe_b64encode((_scope_checksum(scope) + key).encode()).rstrip(b"=").decode() if key else ""


def _scope_checksum(scope: tuple[str, ...]) -> str:
    return f"{zlib.crc32(chr(0).join(scope).encode()):08x}"


def decode_page_token(
    token: str, *scope: str, is_key: Callable[[str], bool] = FIELD_CONSTRAINTS["transaction_id"].is_valid
) -> str:
    """The key behind a token; "" is the first page.

    Raises Invalid for a token of another list, and for what cannot be a key of this one; most lists' keys are ids.
    """
    if not token:
        return ""
    with suppress(binascii.Error, UnicodeDecodeError, ValueError):
        if len(token) <= PAGE_TOKEN_LENGTH_MAX:
            decoded = base64.b64decode(token + "=" * (-len(token) % 4), altchars=b"-_", validate=True).decode()
            key = decoded.removeprefix(_scope_checksum(scope))
            if key != decoded and is_key(key):
                return key
    raise InvalidRequestError("page_token is not one we gave out", code="page-token-invalid")
