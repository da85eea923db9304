"""A check that turns a forgotten `await` into a failed transaction, instead of one that commits without the call."""

import inspect
from collections.abc import Callable, Coroutine, Sequence
from functools import wraps
from typing import Any, Concatenate, ParamSpec, TypeVar

from dockyard.core.unit_of_work import UnitOfWork
from dockyard.transaction import Transaction

P = ParamSpec("P")
R = TypeVar("R")
S = TypeVar("S")


def must_be_awaited(
    method: Callable[Concatenate[S, Transaction, P], Coroutine[Any, Any, R]],
) -> Callable[Concatenate[S, Transaction, P], Coroutine[Any, Any, R]]:
    """Decorate `async def method(self, tx, ...)`, so that `tx` raises `TypeError` if a call is not awaited."""

    @wraps(method)
    def call(self: S, /, tx: Transaction, *args: P.args, **kwargs: P.kwargs) -> Coroutine[Any, Any, R]:
        coroutine = method(self, tx, *args, **kwargs)
        tx.unit.defer(_require_started, coroutine)
        return coroutine

    return call


async def _require_started(unit: UnitOfWork, calls: Sequence[Coroutine[Any, Any, Any]]) -> None:
    forgotten = [call for call in calls if inspect.getcoroutinestate(call) == inspect.CORO_CREATED]
    for call in forgotten:
        call.close()
    if forgotten:
        raise TypeError(f"{forgotten[0].__qualname__} was not awaited: put `await` before the call")
