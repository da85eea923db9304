"""An error that names the extra to install, for code that needs an optional dependency."""

from collections.abc import Iterator
from contextlib import contextmanager

# The packages of the extras `cli` and `testing` in pyproject.toml.
_CLI_PACKAGES = ("jinja2", "rich", "tomlkit", "typer", "watchfiles")
PACKAGES_BY_EXTRA = {"cli": _CLI_PACKAGES, "testing": (*_CLI_PACKAGES, "pytest")}


class MissingExtraError(ModuleNotFoundError):
    """An error for a package that one of the framework's extras would have installed."""


@contextmanager
def explain_missing_extra(extra: str) -> Iterator[None]:
    """Raise `MissingExtraError` if a block or a decorated function cannot import a package of `extra`."""
    try:
        yield
    except ModuleNotFoundError as error:
        if error.name not in PACKAGES_BY_EXTRA[extra]:
            raise
        raise MissingExtraError(
            f"the extra `dockyard[{extra}]` is not installed ({error.name} is missing):"
            f" run `pip install './libs[{extra}]'` in Dockyard's repository",
            name=error.name,
        ) from None
