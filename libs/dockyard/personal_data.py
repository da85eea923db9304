"""Marks on the fields that hold personal data, and finding and clearing those fields in a payload. See ADR 29."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, lru_cache
from types import NoneType, UnionType
from typing import (
    Annotated,
    Any,
    Literal,
    NamedTuple,
    TypeAliasType,
    TypeVar,
    Union,
    get_args,
    get_origin,
)

import msgspec
import pydantic
import pydantic.dataclasses
from google.protobuf.message import Message
from pydantic.fields import FieldInfo
from typing_extensions import is_typeddict

from dockyard.payload_types import (
    MAX_CLASSES,
    annotations_of,
    has_serializer,
    is_model,
    is_pydantic,
    pydantic_fields,
    stored_keys,
)
from dockyard.type_hints import (
    UnresolvedNameError,
    find_unresolved,
    read_annotations,
    read_definition,
    read_metadata,
    require_resolved,
)

ERASE_ACTION_NAME = "erase-personal-data"
# In the path of a marked field, this stands for each item of a list and each value of a dict.
EACH = None
# PostgreSQL cannot index much more than this for a value's subject and path together.
MAX_KEY_BYTES = 2000
# With these annotations, Pydantic may write a field in any form.
SERIALIZERS = (pydantic.PlainSerializer, pydantic.WrapSerializer, pydantic.Json)

_protobuf_marks: dict[str, dict[str, str]] = {}


@dataclass(frozen=True, slots=True)
class Personal:
    """An annotation that marks a field as personal data, so that an erasure sets it to None. See `dockyard.erasure`.

    ```python
    @dataclass(frozen=True)
    class TripRequested:
        traveller_id: str
        passport: Annotated[Passport | None, Personal(subject="traveller_id")]
    ```

    Args:
        subject: The field of the same class that identifies the person: a `str`, `int` or `UUID`. By default the
            subject is the id of the aggregate, the key of the message or timer, or the id of the transaction.
            A value without a subject is refused, as in a message or timer that was given no key.
    """

    subject: str = ""


def mark_personal(message_type: type[Message], field: str, *, subject: str = "") -> None:
    """Mark a field of a protobuf message as `Personal` marks the field of a class. An erasure clears the field.

    Call it in the module that declares the message's `Topic` or `Action`, so that every service has the mark.

    Raises:
        ValueError: If the message lacks one of the fields, or `subject` is not a string field.
    """
    name = message_type.DESCRIPTOR.full_name
    fields = message_type.DESCRIPTOR.fields_by_name
    if field not in fields:
        raise ValueError(f"{name} has no field {field!r}")

    subjects = [
        other.name
        for other in fields.values()
        if other.type == other.TYPE_STRING and not other.is_repeated
    ]
    if subject and (subject not in subjects or subject == field):
        raise ValueError(
            f"the subject of {name}.{field} must be another string field, not {subject!r}"
        )

    _protobuf_marks.setdefault(name, {})[field] = subject
    marked_fields.cache_clear()
    marked_names.cache_clear()


class MarkedField(NamedTuple):
    """The keys that lead to a marked field in a payload's JSON form, and the key of its subject next to it, or ""."""

    path: tuple[str | None, ...]
    subject_key: str


class PersonalValue(NamedTuple):
    """The JSON value of a marked field, and its place in the payload. `subject` is None if the subject field is."""

    subject: str | None
    path: tuple[str | int, ...]
    value: Any

    @property
    def is_indexable(self) -> bool:
        """True if the subject and the path are short enough for the table `personal_data`."""
        return len(f"{self.subject}{self.path}".encode()) <= MAX_KEY_BYTES


@cache
def marked_fields(payload_type: type) -> tuple[MarkedField, ...]:
    """Return the marked fields of a type, at any depth.

    Raises:
        TypeError: If a marked field could not be erased, or an undefined name may hide a mark.
    """
    return tuple(_find_marks(payload_type, ()))


def find_marks(annotation: Any) -> list[MarkedField]:
    """Return the marked fields within a type that is being declared, or none if it uses a name that is not defined yet.

    The service checks the type again when it starts, with `marked_fields`.
    """
    try:
        return _find_marks(annotation, ())
    except UnresolvedNameError:
        return []


@lru_cache(maxsize=MAX_CLASSES)
def marked_names(cls: type) -> tuple[str, ...]:
    """Return the names of the fields that are marked in a class itself. It may be any class."""
    if issubclass(cls, Message):
        return tuple(_protobuf_marks.get(cls.DESCRIPTOR.full_name, ()))
    if not is_model(cls):
        return ()

    _resolve_later_names(cls)
    hints = annotations_of(cls)
    return tuple(name for name, hint in hints.items() if _get_mark(_unwrap(hint)[1]))


def marked_keys(payload_type: type) -> list[str]:
    """Return the top-level keys of a payload's JSON form under which there is personal data."""
    return list(dict.fromkeys(str(field.path[0]) for field in marked_fields(payload_type)))


def refuse_personal_data(payload_type: type, name: str) -> None:
    """Raise `TypeError` if the type of a result or signal has a marked field. No erasure would find its values."""
    if find_marks(payload_type):
        raise TypeError(
            f"{name} cannot have personal data, because it is stored where an erasure does not look:"
            f" replace the marked fields of {payload_type.__name__} with an id, and keep the data in a table or event."
            " Do not just remove the mark, or the value outlives an erasure and is returned again to a retry"
        )


def find_values(payload_type: type, data: Any, default_subject: str) -> list[PersonalValue]:
    """Return the values of the marked fields in the JSON form of a payload, except those that are null."""
    return [
        value
        for field in marked_fields(payload_type)
        for value in _find_field_values(field, data, default_subject)
    ]


def require_subjects(payload_type: type, data: Any, default_subject: str, name: str) -> None:
    """Refuse the JSON form of a payload that has a marked value which no erasure would find.

    Args:
        payload_type: The payload's class.
        data: Its JSON form.
        default_subject: The subject of a mark without `subject=`, or "" if the payload has no key of its own.
        name: Names the payload in the error, such as "the event TripRequested".

    Raises:
        TypeError: If a value's subject is empty, or has a NUL character, which an erasure refuses.
    """
    for field in marked_fields(payload_type):
        values = _find_field_values(field, data, default_subject)
        if all(value.subject and "\0" not in value.subject for value in values):
            continue

        if field.subject_key:
            remedy = f"its subject `{field.subject_key}` must not be empty or None, and must not have a NUL character"
        else:
            remedy = "pass the person's id as `key`, or name its field with `Personal(subject=...)`"
        raise TypeError(
            f"no erasure could find the personal data in `{field.path[-1]}` of {name}: {remedy}"
        )


def clear_values(payload: Any, values: Sequence[PersonalValue]) -> None:
    """Remove the results of `find_values` from the payload's JSON form, or from the protobuf message itself."""
    for value in values:
        *outer, key = value.path
        owner = payload
        for part in outer:
            owner = getattr(owner, str(part)) if isinstance(owner, Message) else owner[part]

        if isinstance(owner, Message):
            owner.ClearField(str(key))
        else:
            owner[key] = None


def _find_field_values(
    field: MarkedField, data: Any, default_subject: str
) -> Iterator[PersonalValue]:
    *outer, key = field.path
    for path, owner in _follow(data, outer, ()):
        if isinstance(owner, dict) and key is not None and owner.get(key) is not None:
            subject = owner.get(field.subject_key) if field.subject_key else default_subject
            subject_id = None if subject is None else str(subject)
            yield PersonalValue(subject_id, (*path, key), owner[key])


def _follow(
    data: Any, keys: Sequence[str | None], path: tuple[Any, ...]
) -> Iterator[tuple[tuple[Any, ...], Any]]:
    if not keys:
        yield path, data
    elif isinstance(data, list | dict):
        items = enumerate(data) if isinstance(data, list) else data.items()
        for key, item in items:
            if keys[0] in {EACH, key}:
                yield from _follow(item, keys[1:], (*path, key))


def _find_marks(annotation: Any, outer: tuple[Any, ...]) -> list[MarkedField]:
    """Return the marked fields within a type. `outer` has the classes that contain the type."""
    annotation, metadata, _ = _unwrap(annotation)
    origin = get_origin(annotation) or annotation
    arguments = get_args(annotation)

    if _get_mark(metadata):
        if record := next(filter(_is_plain_record, outer), None):
            raise TypeError(
                f"`Personal` cannot be used in a TypedDict or NamedTuple: make {record.__name__} a dataclass or a"
                " Pydantic model, or mark the whole field that has this type"
            )
        raise TypeError(
            "`Personal` marks a whole field: write `name: Annotated[list[str] | None, Personal(...)]`"
        )

    if any(isinstance(item, SERIALIZERS) for item in metadata):
        return _refuse_inner_marks(annotation, [annotation], outer)
    if origin is Literal:
        return []
    if not isinstance(origin, type) or origin is UnionType:
        hidden = [] if origin in outer else _hidden_types(origin)
        return _refuse_inner_marks(annotation, [*arguments, *hidden], (*outer, origin))

    if issubclass(origin, Message):
        return _find_protobuf_marks(origin.DESCRIPTOR, ())
    if is_model(origin):
        _refuse_inner_marks(annotation, arguments, outer)
        return _find_model_marks(origin, outer)

    if _is_plain_record(origin):
        hints = {} if origin in outer else read_annotations(origin)
        for name, hint in hints.items():
            _require_known_marks(hint, f"{origin.__name__}.{name}")
        return _refuse_inner_marks(annotation, [*arguments, *hints.values()], (*outer, origin))

    items = (
        list(arguments[1:])
        if issubclass(origin, Mapping)
        else [item for item in arguments if item is not ...]
    )
    if len(items) != 1:
        return _refuse_inner_marks(annotation, items, outer)
    return _prefix(EACH, _find_marks(items[0], outer))


def _hidden_types(named_type: Any) -> list[Any]:
    """Return the type behind a type alias, a `NewType` or a `TypeVar`, if there is one."""
    definition = read_definition(named_type)
    if definition is None:
        return []

    # A bound is needed only without a type argument, and then no library can read the payload without it.
    if not isinstance(named_type, TypeVar):
        _require_known_marks(definition, named_type.__name__)
    return [definition]


def _require_known_marks(hint: Any, name: str) -> None:
    require_resolved(hint, f"cannot tell whether {name} has personal data: its annotation")


def _find_model_marks(model: type, outer: tuple[Any, ...]) -> list[MarkedField]:
    if model in outer:  # One further level shows whether the recursion would lead to marks.
        if outer.count(model) > 1:
            return []
        return _refuse_inner_marks(model, [], outer, _find_in_fields(model, outer))

    bases = [base for cls in model.__mro__ for base in vars(cls).get("__orig_bases__", ())]
    arguments = [
        argument
        for base in bases
        for argument in get_args(base)
        if not isinstance(argument, TypeVar)
    ]
    _refuse_inner_marks(model, arguments, (*outer, model))

    found = _find_in_fields(model, outer)
    if found and (not _is_json_object(model) or _has_uncertain_keys(model, outer)):
        return _refuse_inner_marks(model, [], outer, found)
    return found


def _find_in_fields(model: type, outer: tuple[Any, ...]) -> list[MarkedField]:
    _resolve_later_names(model)
    _refuse_marks_as_defaults(model)
    hints = annotations_of(model)
    keys = stored_keys(model)
    found = []

    for name, hint in hints.items():
        field_type, metadata, is_optional = _unwrap(hint)
        mark = _get_mark(metadata)
        if not mark:
            _require_known_marks(hint, f"{model.__name__}.{name}")
            inner = _prefix(keys.get(name, name), _find_marks(hint, (*outer, model)))
            if has_serializer(model, name):
                _refuse_inner_marks(model, [], outer, inner)
            found += inner
            continue

        if mark is Personal:
            raise TypeError(
                f"the mark of {model.__name__}.{name} needs parentheses: write `Personal()`"
            )
        # A type that names a later class is checked once that class exists.
        if not is_optional and not any(find_unresolved(field_type)):
            raise TypeError(
                f"{model.__name__}.{name} is None after an erasure: annotate it as `Annotated[T | None, Personal(...)]`"
            )

        subject = mark.subject
        subject_type = hints.get(subject) if isinstance(subject, str) else subject
        require_resolved(subject_type, f"the subject of {model.__name__}.{name}")
        if subject and not _is_subject(subject_type):
            raise TypeError(
                f"the subject of {model.__name__}.{name} must be an unmarked str, int or UUID field of the same class,"
                f" not {subject!r}"
            )
        found.append(MarkedField((keys[name],), keys[subject] if subject else ""))

    return found


def _refuse_marks_as_defaults(model: Any) -> None:
    if issubclass(model, msgspec.Struct):  # It has defaults only for its last fields.
        names = reversed(model.__struct_fields__)
        defaults = dict(zip(names, reversed(model.__struct_defaults__), strict=False))
    else:
        fields = pydantic_fields(model) if is_pydantic(model) else model.__dataclass_fields__
        defaults = {name: field.default for name, field in fields.items()}

    for name, default in defaults.items():
        if _get_mark([default]):
            raise TypeError(
                f"`Personal` marks nothing as the default of {model.__name__}.{name}:"
                f" write `{name}: Annotated[T | None, Personal(...)]`"
            )


def _is_plain_record(cls: Any) -> bool:
    """Return whether `cls` is a `TypedDict` or a `NamedTuple`."""
    if is_typeddict(cls):
        return True
    return isinstance(cls, type) and issubclass(cls, tuple) and hasattr(cls, "_fields")


def _resolve_later_names(model: Any) -> None:
    """Complete a Pydantic class that names a later class. Pydantic itself does so only when the class is first used."""
    if issubclass(model, pydantic.BaseModel):
        model.model_rebuild(raise_errors=False)
    elif is_pydantic(model):
        pydantic.dataclasses.rebuild_dataclass(model, raise_errors=False)


def _find_protobuf_marks(message: Any, outer: tuple[Any, ...]) -> list[MarkedField]:
    marks = _protobuf_marks.get(message.full_name, {})
    found = []

    for field in message.fields:
        if field.name in marks:
            found.append(MarkedField((field.name,), marks[field.name]))
        elif field.message_type is not None and outer.count(field.message_type) < 2:
            inner = _find_protobuf_marks(field.message_type, (*outer, message))
            if field.is_repeated:
                inner = _prefix(EACH, inner)
            found += _prefix(field.name, inner)

    if message in outer or message.GetOptions().map_entry:
        return _refuse_inner_marks(message.full_name, [], outer, found)
    return found


def _refuse_inner_marks(
    place: object,
    annotations: Sequence[Any],
    outer: tuple[Any, ...],
    found: Sequence[MarkedField] = (),
) -> list[MarkedField]:
    if found or any(_find_marks(annotation, outer) for annotation in annotations):
        raise TypeError(
            f"personal data inside {getattr(place, '__name__', place)} could not be found in a stored payload:"
            " mark the whole field that has this type"
        )
    return []


def _unwrap(annotation: Any) -> tuple[Any, list[Any], bool]:
    """Return a type without `Annotated` and `| None`, the metadata that it had, and whether it allows None."""
    origin = get_origin(annotation)
    arguments = get_args(annotation)

    if origin is Annotated:
        inner, metadata, is_optional = _unwrap(arguments[0])
        return inner, [*metadata, *read_metadata(annotation)], is_optional

    if origin in {Union, UnionType} and NoneType in arguments:
        other_types = tuple(item for item in arguments if item is not NoneType)
        inner, metadata, _ = _unwrap(Union[other_types])  # noqa: UP007
        return inner, metadata, True

    if isinstance(annotation, TypeAliasType):
        inner, metadata, is_optional = _unwrap(read_definition(annotation))
        if _get_mark(metadata):
            return inner, metadata, is_optional

    return annotation, [], False


def _get_mark(metadata: Sequence[Any]) -> Any:
    """Return the first `Personal`, or the class itself if its parentheses were forgotten, or None."""
    return next((item for item in metadata if item is Personal or isinstance(item, Personal)), None)


def _is_subject(annotation: Any) -> bool:
    inner, metadata, _ = _unwrap(annotation)
    inner = getattr(inner, "__supertype__", inner)  # A `NewType`.
    is_id = isinstance(inner, type) and (issubclass(inner, str | int) or inner.__name__ == "UUID")
    return is_id and not _get_mark(metadata)


def _is_json_object(model: Any) -> bool:
    """Return whether a model is stored as a JSON object with one key for each field."""
    if issubclass(model, msgspec.Struct):
        return not model.__struct_config__.array_like
    serializers = is_pydantic(model) and model.__pydantic_decorators__.model_serializers
    return not (serializers or issubclass(model, pydantic.RootModel))


def _has_uncertain_keys(model: Any, outer: tuple[Any, ...]) -> bool:
    """Return whether `stored_keys` may be wrong: a dataclass gets aliases if, and only if, Pydantic writes it."""
    classes = [cls for cls in (*outer, model) if is_model(cls)]
    has_base_model = any(issubclass(cls, pydantic.BaseModel) for cls in classes)
    uses_pydantic = is_pydantic(classes[0]) or has_base_model
    if uses_pydantic == is_pydantic(model):
        return False
    if is_pydantic(model):
        return any(name != key for name, key in stored_keys(model).items())

    configs = [
        getattr(cls, "model_config", None) or getattr(cls, "__pydantic_config__", {})
        for cls in classes
    ]
    fields = [
        FieldInfo.from_annotated_attribute(hint, model.__dataclass_fields__[name].default)
        for name, hint in annotations_of(model).items()
    ]
    has_alias_generator = any(config.get("alias_generator") for config in configs)
    return has_alias_generator or any(item.serialization_alias for item in fields)


def _prefix(key: str | None, fields: Sequence[MarkedField]) -> list[MarkedField]:
    return [field._replace(path=(key, *field.path)) for field in fields]
