"""Test helpers that walk the error class hierarchy and find the classes that have no HTTP or gRPC status."""

from collections.abc import Iterator, Mapping
from typing import Any

from dockyard.errors import DockyardError
from shop.service_names import SERVICE_NAMES

# The packages that run in servers. Errors defined by the CLI or the tests never reach a client.
SERVER_PACKAGES = frozenset({"dockyard", *SERVICE_NAMES})


def walk_subclasses(root: type[Exception]) -> Iterator[type[Exception]]:
    """Yield an exception class and all of its direct and indirect subclasses that have been imported."""
    yield root
    for error_class in root.__subclasses__():
        yield from walk_subclasses(error_class)


def kernel_error_classes() -> Iterator[type[DockyardError]]:
    """Yield the error classes of `dockyard.errors`, regardless of which other modules are imported."""
    return (
        error_class  # type: ignore[misc]
        for error_class in walk_subclasses(DockyardError)
        if error_class.__module__ == DockyardError.__module__
    )


def unmapped_errors(root: type[Exception], table: Mapping[Any, object]) -> set[type[Exception]]:
    """Return the server-side error classes that have no entry in `table`, directly or through a base class.

    An entry for `root` covers only `root` itself.
    """
    server_errors = (
        error_class
        for error_class in walk_subclasses(root)
        if error_class.__module__.partition(".")[0] in SERVER_PACKAGES
    )
    return {
        error_class
        for error_class in server_errors
        if not any(
            base in table for base in error_class.__mro__ if base is not root or error_class is root
        )
    }
