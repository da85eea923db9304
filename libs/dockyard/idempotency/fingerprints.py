"""Fingerprints, which tell the retry of a request from another request with the same idempotency key.

A fingerprint has a digest of what the request means, which ignores the order of fields, keys and sets, and the fields
that have their default. For a key from an `Idempotency-Key` header it also has a digest of the HTTP request, which is
the same in every release. Requests are the same if either digest is, and their circumstances do not conflict: the host,
the URL's parameters, the declared headers, the caller's scopes and the claims that were read. See ADR 4.
"""

import dataclasses
import hashlib
from collections.abc import Callable, Iterable, Mapping, Set
from datetime import UTC, datetime
from decimal import MAX_EMAX, MAX_PREC, MIN_EMIN, Context, Decimal
from enum import Enum
from functools import cache, partial
from typing import Any, NamedTuple

import msgspec
import pydantic
from google.protobuf.message import Message
from pydantic.fields import FieldInfo

from dockyard.idempotency.key_claims import KeyClaims
from dockyard.payload_types import (
    SECRET_TYPES,
    annotations_of,
    field_values,
    is_model,
    is_pydantic,
    models_in,
    pydantic_fields,
)
from dockyard.type_hints import has_unresolved_names

DIGEST_BYTES = 32
SHORT_DIGEST_BYTES = 8
SEPARATOR = b"\0circumstances\0"
EXACT = Context(prec=MAX_PREC, Emax=MAX_EMAX, Emin=MIN_EMIN)
NO_DEFAULT = (msgspec.NODEFAULT, dataclasses.MISSING)
ANY_VALUE: pydantic.TypeAdapter[Any] = pydantic.TypeAdapter(Any)


class Circumstances(msgspec.Struct, frozen=True, array_like=True):
    """Short digests of what may select a tenant besides the request's content. This is stored: only append fields.

    Attributes:
        headers: The values of the host's name, the URL's parameters and the declared headers that were sent, by name.
        scopes: The caller's scopes.
        is_decided_by_values: True if requests with equal values are the same, whatever their headers and scopes.
        claims: The claims that the request has read, by name. See `KeyClaims`.
    """

    headers: dict[bytes, bytes] = {}
    scopes: frozenset[bytes] = frozenset()
    is_decided_by_values: bool = False
    claims: dict[bytes, bytes] = {}

    @classmethod
    def of(
        cls, headers: Mapping[str, str], scopes: Iterable[str], *, is_decided_by_values: bool
    ) -> Circumstances:
        """Create the digests of a request's headers and scopes."""
        digests = {_shorten(name): _shorten(f"{name}:{value}") for name, value in headers.items()}
        return cls(digests, frozenset(map(_shorten, scopes)), is_decided_by_values)

    def conflicts_with(self, other: Circumstances) -> bool:
        """Return whether two requests differ in a header that both have, or in their scopes.

        A release may declare another header, and a renewed token may have gained or lost a scope.
        """
        shared_names = self.headers.keys() & other.headers.keys()
        if any(self.headers[name] != other.headers[name] for name in shared_names):
            return True
        return not (self.scopes <= other.scopes or other.scopes <= self.scopes)


class Fingerprint(msgspec.Struct, frozen=True):
    """The digests of one request.

    Attributes:
        stored: One or more SHA-256 digests, joined, of which the first covers the values. `SEPARATOR` and the
            circumstances may follow. This is written to the idempotency record. Release 0.1.0 reads all of it as
            digests, and so finds the ones that it knows.
        claims: The claims of the request's caller. None without a caller, or if the fingerprint was loaded.
    """

    stored: bytes = b""
    claims: KeyClaims | None = None

    @property
    def digests(self) -> list[bytes]:
        """The digests of the request's content."""
        joined = self.stored.partition(SEPARATOR)[0]
        starts = range(0, len(joined), DIGEST_BYTES)
        return [joined[start : start + DIGEST_BYTES] for start in starts]

    @property
    def circumstances(self) -> Circumstances:
        """The request's circumstances, which are empty if none were recorded."""
        encoded = self.stored.partition(SEPARATOR)[2]
        return msgspec.msgpack.decode(encoded, type=Circumstances) if encoded else Circumstances()

    @classmethod
    def join(
        cls, digests: Iterable[bytes], circumstances: Circumstances, claims: KeyClaims | None = None
    ) -> Fingerprint:
        """Create a fingerprint from its parts, with those of the claims that have been read so far."""
        read_claims = claims.digest_reads() if claims else {}
        circumstances = msgspec.structs.replace(circumstances, claims=read_claims)

        joined = b"".join(digests)
        if not (circumstances.headers or circumstances.scopes or circumstances.claims):
            return cls(joined, claims)
        return cls(joined + SEPARATOR + msgspec.msgpack.encode(circumstances), claims)

    def matches(self, stored: bytes) -> bool:
        """Return whether the fingerprint in an idempotency record is that of this request."""
        if stored == self.stored:
            return True

        recorded = Fingerprint(stored)
        if set(self.digests).isdisjoint(recorded.digests):
            return False

        ours = self.circumstances
        theirs = recorded.circumstances
        if self.claims and self.claims.conflicts_with(theirs.claims):
            return False

        is_decided_by_values = ours.is_decided_by_values or theirs.is_decided_by_values
        if is_decided_by_values and self.digests[0] == recorded.digests[0]:
            return True
        return not ours.conflicts_with(theirs)

    def conflicts_with(self, stored: bytes) -> bool:
        """Return whether a record's circumstances conflict with this request's, whatever the content of the two."""
        theirs = Fingerprint(stored).circumstances
        if self.claims and self.claims.conflicts_with(theirs.claims):
            return True
        return self.circumstances.conflicts_with(theirs)

    def with_later_reads(self) -> Fingerprint:
        """Return the fingerprint with the claims that have been read since it was created, as by a handler."""
        if self.claims is None or not self.claims.digest_reads():
            return self
        return Fingerprint.join(self.digests, self.circumstances, self.claims)

    def prefixed(self, prefix: bytes) -> Fingerprint:
        """Return the fingerprint of this request together with further content that must be equal."""
        digests = (hashlib.sha256(prefix + digest).digest() for digest in self.digests)
        return Fingerprint.join(digests, self.circumstances, self.claims)

    def decided_by_values(self) -> Fingerprint:
        """Return the fingerprint with which any request that has equal values is a retry, whatever its claims."""
        circumstances = msgspec.structs.replace(self.circumstances, is_decided_by_values=True)
        return Fingerprint.join(self.digests, circumstances)


def fingerprint_of(request: object, prefix: bytes = b"", declared: object = None) -> Fingerprint:
    """Return the fingerprint of a request.

    Args:
        request: A payload, bytes, or built-in containers of them.
        prefix: Further content that must be equal, such as the name of the action.
        declared: The declared type of the request. If the request has any other class, its name counts too.

    Raises:
        TypeError: If a value has a type that cannot be written as JSON.
    """
    meaning = ascii(_meaning(request, declared)).encode()
    digest = hashlib.sha256(b"meaning\0" + prefix + meaning).digest()
    return Fingerprint(digest)


def _shorten(text: str) -> bytes:
    return hashlib.sha256(text.encode(errors="surrogatepass")).digest()[:SHORT_DIGEST_BYTES]


def _meaning(value: Any, declared: object = None) -> Any:
    """Convert a value to built-in types whose `ascii` is the same for equal values. Stored digests depend on this.

    `declared` is the only model that the value may be or contain. Others are members of a union, and keep their names.
    """
    if value is None or type(value) in {str, int, bool, bytes}:
        return value

    if isinstance(value, Message) or is_model(type(value)):
        is_message = isinstance(value, Message)
        content = (
            value.SerializeToString(deterministic=True) if is_message else _model_meaning(value)
        )
        return content if type(value) is declared else [type(value).__name__, content]

    if isinstance(value, Mapping):
        entries = {ascii(_meaning(key)): _meaning(item, declared) for key, item in value.items()}
        return dict(sorted(entries.items()))

    if isinstance(value, Set | list | tuple):
        items = [_meaning(item, declared) for item in value]
        return sorted(items, key=ascii) if isinstance(value, Set) else items

    return _scalar_meaning(value)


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
        raise TypeError(
            f"a request with a {type(value).__name__} needs the argument `fingerprint`"
        ) from None


class _Field(NamedTuple):
    """A field's name on the wire, the only model that it may hold, and the function that returns its default."""

    key: str
    model: type | None = None
    get_default: Callable[[], Any] | None = None


def _model_meaning(model: Any) -> dict[str, Any]:
    cls: type = type(model)
    fields = _fields_of(cls)

    meaning = {}
    for name, value in field_values(model).items():
        field = fields.get(name) or _Field(name)
        if not _has_default(model, name, value, field):
            meaning[field.key] = _meaning(value, field.model)
    return dict(sorted(meaning.items()))


def _has_default(model: Any, name: str, value: Any, field: _Field) -> bool:
    if field.get_default is None:
        return False

    default = field.get_default()
    # A default such as `uuid4` differs each time. An unset container may have been filled since.
    is_unset = isinstance(model, pydantic.BaseModel) and name not in model.model_fields_set
    is_generated = is_unset and not (
        isinstance(value, Mapping | Set | list) or is_model(type(value))
    )
    if value is default or is_generated:
        return True

    if is_model(type(value)) and type(value) is type(default):
        return _model_meaning(value) == _model_meaning(default)
    return bool(value == default)


@cache
def _fields_of(cls: type[Any]) -> Mapping[str, _Field]:
    models = {name: models_in(annotation) for name, annotation in annotations_of(cls).items()}
    only = {name: found[0] for name, found in models.items() if len(found) == 1}
    if not is_pydantic(cls) and has_unresolved_names(cls):
        only = {}  # The stored digests of such a class have the names of all its nested models.

    fields = {}
    if is_pydantic(cls):
        for name, info in pydantic_fields(cls).items():
            key = info.serialization_alias or name
            fields[name] = _Field(key, only.get(name), _pydantic_default(info))
        return fields

    is_struct = issubclass(cls, msgspec.Struct)
    declared = msgspec.structs.fields(cls) if is_struct else dataclasses.fields(cls)
    for field in declared:
        key = getattr(field, "encode_name", field.name)
        fields[field.name] = _Field(key, only.get(field.name), _plain_default(field))
    return fields


def _pydantic_default(field: FieldInfo) -> Callable[[], Any] | None:
    has_default = not (field.is_required() or field.default_factory_takes_validated_data)
    return partial(field.get_default, call_default_factory=True) if has_default else None


def _plain_default(field: Any) -> Callable[[], Any] | None:
    """Return the function for the default of a dataclass's or struct's field."""
    if isinstance(field.default, FieldInfo):
        return _pydantic_default(field.default)
    if field.default_factory not in NO_DEFAULT:
        return partial(field.default_factory)
    return None if field.default in NO_DEFAULT else lambda: field.default
