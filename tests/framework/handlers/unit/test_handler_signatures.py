"""Tests of the checks that refuse a handler where it is declared."""

from collections.abc import AsyncIterator, Callable
from functools import partial, wraps
from typing import Any

import pytest

from dockyard import Transaction
from dockyard.handlers.signatures import check_handler, check_plain_function


async def handler(transaction: Transaction, order: int) -> None: ...
async def with_default(tx: Transaction, request: int, attempts: int = 1) -> None: ...
async def with_client(client: str, tx: Transaction, request: int) -> None: ...
async def too_few(tx: Transaction) -> None: ...
async def keyword_only(tx: Transaction, *, request: int) -> None: ...
async def swapped(request: int, tx: Transaction) -> None: ...
async def swapped_as_strings(request: "int", tx: "Transaction") -> None: ...  # noqa: UP037
def not_async(tx: Transaction, request: int) -> None: ...


async def generator(tx: Transaction, request: int) -> AsyncIterator[None]:
    yield


class CallableObject:
    async def __call__(self, tx: Transaction, request: int) -> None: ...


def passing_on(function: Callable[..., Any]) -> Callable[..., Any]:
    @wraps(function)
    def wrapper(*args: Any) -> Any:
        return function(*args)

    return wrapper


@wraps(with_client)
async def injecting(tx: Transaction, request: int) -> None: ...


@pytest.mark.parametrize(
    "function",
    [
        handler,
        with_default,
        partial(with_client, "client"),
        passing_on(handler),
        injecting,
        CallableObject(),
        partial(CallableObject()),
    ],
)
def test_awaitable_handler_is_accepted(function: Callable[..., Any]) -> None:
    check_handler(function, "tx", "request")


@pytest.mark.parametrize(
    ("function", "problem"),
    [
        (not_async, "is not async"),
        (passing_on(not_async), "is not async"),
        (CallableObject, "is not async"),
        (generator, "must not contain `yield`"),
        (too_few, "cannot be called with"),
        (passing_on(too_few), "cannot be called with"),
        (with_client, "cannot be called with"),
        (keyword_only, "cannot be called with"),
        (swapped, "wrong order"),
        (swapped_as_strings, "wrong order"),
    ],
)
def test_wrong_handler_is_refused_with_the_remedy(
    function: Callable[..., Any], problem: str
) -> None:
    with pytest.raises(
        TypeError, match=rf"{problem}.*async def {function.__name__}\(tx, request\)"
    ):
        check_handler(function, "tx", "request")


@pytest.mark.parametrize(
    ("function", "problem"),
    [
        (too_few, "must not be async"),
        (not_async, "cannot be called with"),
        (7, "is not a function"),
    ],
)
def test_plain_function_must_be_synchronous_and_take_its_arguments(
    function: Any, problem: str
) -> None:
    check_plain_function(lambda run: run, "run")
    with pytest.raises(TypeError, match=problem):
        check_plain_function(function, "run")
