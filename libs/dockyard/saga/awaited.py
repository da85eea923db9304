"""A check that turns a forgotten `await` into a failed transaction, instead of one that commits without the call."""

import inspect
from collections.abc import Callable, Coroutine, Sequence
from functools import wraps
from typing import Any, TypeVar, cast

from dockyard.core.unit_of_work import UnitOfWork
from dockyard.transaction import Transaction

MethodT = TypeVar("MethodT", bound=Callable[..., Coroutine[Any, Any, Any]])


def must_be_awaited(method: MethodT) -> MethodT:
    """Decorate `async def method(self, tx, ...)`, so that `tx` raises `TypeError` if a call is not awaited."""

    @wraps(method)
    def call(self: object, tx: Transaction, *args: Any, **kwargs: Any) -> Coroutine[Any, Any, Any]:
        coroutine = method(self, tx, *args, **kwargs)
        tx.unit.defer(_require_started, coroutine)
        return coroutine

    return cast(MethodT, call)


async def _require_started(unit: UnitOfWork, calls: Sequence[Any]) -> None:
    forgotten = [call for call in calls if inspect.getcoroutinestate(call) == inspect.CORO_CREATED]
    for call in forgotten:
        call.close()
    if forgotten:
        raise TypeError(f"{forgotten[0].__qualname__} was not awaited: put `await` before the call")
