"""Arithmetic on whole measurements, such as the median of several results or the difference of two readings."""

from collections.abc import Callable, Mapping
from dataclasses import fields, replace
from typing import Any, TypeVar, cast

T = TypeVar("T")


def combine(function: Callable[..., float], *values: T) -> T:
    """Apply a function to numbers, or to the corresponding numbers of nested mappings and dataclasses.

    A key that is missing from a mapping counts as 0.
    """
    items = cast(tuple[Any, ...], values)
    if isinstance(items[0], int | float):
        return cast(T, function(*items))
    if isinstance(items[0], Mapping):
        keys = dict.fromkeys(key for item in items for key in item)
        return cast(T, {key: combine(function, *(item.get(key, 0) for item in items)) for key in keys})
    columns = {field.name: [getattr(item, field.name) for item in items] for field in fields(items[0])}
    return cast(T, replace(items[0], **{name: combine(function, *column) for name, column in columns.items()}))
