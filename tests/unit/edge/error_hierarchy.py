"""The error tree, and what of it a table forgets."""

from collections.abc import Iterator, Mapping
from typing import Any

from libs.kernel.errors import DockyardError

# What is served. The workbench and the tests have errors of their own that no caller ever hears of.
SERVER_PACKAGES = frozenset({"libs", "services"})


def walk_subclasses(root: type[Exception]) -> Iterator[type[Exception]]:
    """The class and everything derived from it, as far as it is imported."""
    yield root
    for error_class in root.__subclasses__():
        yield from walk_subclasses(error_class)


def kernel_error_classes() -> Iterator[type[DockyardError]]:
    """Every kind of error that everybody knows, whatever else this process has imported."""
    return (
        error_class  # type: ignore[misc]
        for error_class in walk_subclasses(DockyardError)
        if error_class.__module__ == DockyardError.__module__
    )


def unmapped_errors(root: type[Exception], table: Mapping[Any, object]) -> set[type[Exception]]:
    """Served errors that the table knows neither themselves nor by what they derive from, the root apart."""
    server_errors = (
        error_class
        for error_class in walk_subclasses(root)
        if error_class.__module__.partition(".")[0] in SERVER_PACKAGES
    )
    return {
        error_class
        for error_class in server_errors
        if not any(base in table for base in error_class.__mro__ if base is not root or error_class is root)
    }
