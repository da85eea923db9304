"""Fingerprints, which tell the retry of a request from another request with the same idempotency key.

A fingerprint has a digest of what the request means, which ignores the order of fields, keys and sets, and the fields
that have their default. For a key from an `Idempotency-Key` header it also has a digest of the HTTP request, which is
the same in every release. Requests are the same if either digest is. See ADR 61.
"""

import dataclasses
import hashlib
from collections.abc import Callable, Mapping, Set
from contextlib import suppress
from datetime import UTC, datetime
from decimal import MAX_EMAX, MAX_PREC, MIN_EMIN, Context, Decimal
from enum import Enum
from functools import cache, partial
from typing import Any, Literal, get_args, get_origin

import msgspec
import pydantic
from google.protobuf.message import Message

from dockyard.payload_types import SECRET_TYPES, field_values, is_model
from dockyard.runtime.caller import ClientKey

DIGEST_BYTES = 32
EXACT = Context(prec=MAX_PREC, Emax=MAX_EMAX, Emin=MIN_EMIN)
ANY_VALUE: pydantic.TypeAdapter[Any] = pydantic.TypeAdapter(Any)


class Fingerprint(msgspec.Struct, frozen=True):
    """The digests of one request.

    Attributes:
        stored: One or more SHA-256 digests, joined. This is written to the idempotency record.
        legacy: The digest of the encoded request, which early versions of Dockyard stored. It is only compared.
    """

    stored: bytes = b""
    legacy: bytes = b""

    def matches(self, stored: bytes) -> bool:
        """Return whether the fingerprint in an idempotency record is that of this request."""
        shares_digest = not set(_split(stored)).isdisjoint(_split(self.stored + self.legacy))
        return shares_digest or stored == self.stored

    def prefixed(self, prefix: bytes) -> "Fingerprint":
        """Return the fingerprint of this request together with further content that must be equal."""

        def combine(digests: bytes) -> bytes:
            return b"".join(hashlib.sha256(prefix + digest).digest() for digest in _split(digests))

        return Fingerprint(combine(self.stored), combine(self.legacy))


def fingerprint_of(request: object, prefix: bytes = b"") -> Fingerprint:
    """Return the fingerprint of a request.

    Args:
        request: A payload, bytes, or built-in containers of them.
        prefix: Further content that must be equal, such as the name of the action.

    Raises:
        TypeError: If a value has a type that cannot be written as JSON.
    """
    meaning = hashlib.sha256(b"meaning\0" + prefix + ascii(_meaning(request)).encode()).digest()
    encoded = _legacy_encoding(request)
    return Fingerprint(meaning, b"" if encoded is None else hashlib.sha256(prefix + encoded).digest())


def with_http_digest(fingerprint: Fingerprint, key: str | None, operation: str) -> Fingerprint:
    """Add the digest of the HTTP request that carried `key`, if one did.

    A route that passes one key with two different requests for the same operation has reused it, so the second request
    does not get the digest.
    """
    if not isinstance(key, ClientKey) or key.first_uses.setdefault(operation, fingerprint.stored) != fingerprint.stored:
        return fingerprint
    return Fingerprint(fingerprint.stored + key.http_digest, fingerprint.legacy)


def _split(digests: bytes) -> list[bytes]:
    return [digests[start : start + DIGEST_BYTES] for start in range(0, len(digests), DIGEST_BYTES)]


def _meaning(value: Any) -> Any:
    """Convert a value to built-in types whose `ascii` is the same for equal values. Stored digests depend on this."""
    if value is None or type(value) in {str, int, bool, bytes}:
        return value
    if isinstance(value, Message):
        return value.SerializeToString(deterministic=True)
    if is_model(type(value)):
        return _model_meaning(value)
    if isinstance(value, Mapping):
        return dict(sorted({ascii(_meaning(key)): _meaning(item) for key, item in value.items()}.items()))
    if isinstance(value, Set):
        return sorted(map(_meaning, value), key=ascii)
    return list(map(_meaning, value)) if isinstance(value, list | tuple) else _scalar_meaning(value)


def _scalar_meaning(value: Any) -> Any:
    if isinstance(value, Enum):
        return _meaning(value.value)
    if isinstance(value, SECRET_TYPES):
        return _meaning(value.get_secret_value())
    if isinstance(value, float):
        return int(value) if value.is_integer() else float(value)
    if isinstance(value, Decimal):
        return str(value.normalize(EXACT))
    if isinstance(value, datetime) and value.tzinfo is not None:
        return (value - datetime.fromtimestamp(0, UTC)) // datetime.resolution
    try:
        return ANY_VALUE.dump_python(value, mode="json")
    except ValueError:
        raise TypeError(f"a request with a {type(value).__name__} needs the argument `fingerprint`") from None


def _model_meaning(model: Any) -> dict[str, Any]:
    cls: type = type(model)
    defaults, meaning = _defaults_of(cls), {}
    for name, value in sorted(field_values(model).items()):
        item = _meaning(value)
        if name not in defaults or not (_is_generated(model, name, item) or item == _meaning(defaults[name]())):
            meaning[name] = item
    if isinstance(model, msgspec.Struct) and model.__struct_config__.tag is not None:
        meaning[""] = model.__struct_config__.tag
    return meaning


def _is_generated(model: Any, name: str, meaning: Any) -> bool:
    """Return whether a default such as `uuid4` has set a field. A container may have been filled since."""
    is_unset = isinstance(model, pydantic.BaseModel) and name not in model.model_fields_set
    return is_unset and not isinstance(meaning, list | dict)


@cache
def _defaults_of(cls: type[Any]) -> Mapping[str, Callable[[], Any]]:
    """Return the functions that return a model's defaults, except for tags, which tell the members of a union apart."""
    if issubclass(cls, pydantic.BaseModel):
        return {
            name: partial(field.get_default, call_default_factory=True)
            for name, field in cls.model_fields.items()
            if not (field.is_required() or _is_tag(field.annotation) or field.default_factory_takes_validated_data)
        }
    fields = msgspec.structs.fields(cls) if issubclass(cls, msgspec.Struct) else dataclasses.fields(cls)
    missing = (msgspec.NODEFAULT, dataclasses.MISSING)
    defaults: dict[str, Any] = {}
    for field in fields:
        if field.default_factory not in missing:
            defaults[field.name] = field.default_factory
        elif field.default not in missing and not _is_tag(field.type):
            defaults[field.name] = partial(getattr, field, "default")
    return defaults


def _is_tag(annotation: Any) -> bool:
    return get_origin(annotation) is Literal and len(get_args(annotation)) == 1


def _legacy_encoding(request: object) -> bytes | None:
    if request is None or isinstance(request, bytes):
        return request or b""
    if isinstance(request, Message):
        return request.SerializeToString(deterministic=True)
    with suppress(TypeError, ValueError):  # No such request was stored.
        if isinstance(request, pydantic.BaseModel):
            return request.model_dump_json(by_alias=True).encode()
        return msgspec.json.encode(request)
    return None
