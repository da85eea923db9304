"""The rule that code inside a transaction neither commits by itself nor waits for a commit. See G13.

A context variable marks that code, so the rule also covers the tasks that it starts, until the transaction has ended.
"""

import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass
from functools import lru_cache

COMMENT_OR_QUOTED = re.compile(r"""--[^\n]*|/\*.*?\*/|'[^']*'|"[^"]*"|(\$\w*\$).*?\1""", re.DOTALL)
TRANSACTION_END = re.compile(r"(?i)(^|;)\s*(COMMIT|END|ABORT|PREPARE\s+TRANSACTION|ROLLBACK(?!\s+(\w+\s+)?TO\b))\b")

_current: ContextVar["TransactionGuard | None"] = ContextVar("transaction guard", default=None)
# The handlers that have started the current task. There are several if one calls a hook, such as `on_abort`.
_handlers: ContextVar[tuple["_Handler", ...]] = ContextVar("handlers", default=())


class TransactionGuard:
    """The record of a call that was refused in one transaction. It fails the handler, even if that catches the error.

    Attributes:
        has_ended: True once the transaction accepts no more statements.
    """

    def __init__(self) -> None:
        self.has_ended = False
        self._depth = 0
        self._refusal: Exception | None = None

    @property
    def is_active(self) -> bool:
        """Whether the rule applies. It outlasts the transaction if a handler ignores its timeout."""
        return not self.has_ended or self._depth > 0

    @contextmanager
    def inside(self) -> Iterator[None]:
        """Mark the block as application code in this transaction. A refusal replaces the block's result or error."""
        token = _current.set(self)
        self._depth += 1
        try:
            yield
        except Exception:
            self.raise_refusal()
            raise
        else:
            self.raise_refusal()
        finally:
            self._depth -= 1
            if not self._depth:  # The next handler in this transaction is not at fault.
                self._refusal = None
            with suppress(ValueError):  # Another task may close a generator that is suspended in the block.
                _current.reset(token)

    @contextmanager
    def inside_handler(self) -> Iterator[None]:
        """Like `inside`, for a handler in a task of its own. Its other tasks lose the transaction when it ends."""
        handler = _Handler(self)
        callers = [caller for caller in _handlers.get() if caller.guard is self]
        _handlers.set((*callers, handler))
        try:
            with self.inside():
                yield
        finally:
            handler.has_ended = True

    def refuse(self, attempt: str, remedy: str) -> None:
        """Record and raise the `RuntimeError` for an attempt, such as "wait for a saga"."""
        self.fail(RuntimeError(f"cannot {attempt} inside a transaction: {remedy}"))

    def fail(self, error: Exception) -> None:
        """Raise an error, and record it as a refusal."""
        self._refusal = error
        raise error

    def check_statement(self, sql: str) -> None:
        """Refuse SQL that would end the transaction."""
        if _ends_transaction(sql):
            self.refuse("send COMMIT or ROLLBACK", "let the handler or block end, or raise an error to roll back")

    def raise_refusal(self) -> None:
        """Raise the recorded refusal, if there is one."""
        if self._refusal is not None:
            raise self._refusal


@dataclass(slots=True)
class _Handler:
    guard: TransactionGuard
    has_ended: bool = False


def refuse_leftover_task() -> None:
    """Raise `RuntimeError` in a task that has outlived its handler, while the handler's transaction is still open.

    `asyncio.gather` leaves such tasks after an error. Their writes would commit although the handler was rejected.
    """
    for handler in _handlers.get():
        if handler.has_ended and not handler.guard.has_ended:
            raise RuntimeError("this task's handler has ended: use `asyncio.TaskGroup`, which leaves no task behind")


def is_inside_transaction() -> bool:
    """Return whether the caller is a handler or a `Service.transaction` block, or a task of one that is still open."""
    return (guard := _current.get()) is not None and guard.is_active


def refuse_inside_transaction(
    attempt: str, remedy: str = "do that after the commit, outside the handler or block"
) -> None:
    """Raise `RuntimeError` if the caller is inside a transaction, and make that transaction fail."""
    if (guard := _current.get()) is not None and guard.is_active:
        guard.refuse(attempt, remedy)


@lru_cache(maxsize=512)
def _ends_transaction(sql: str) -> bool:
    return TRANSACTION_END.search(COMMENT_OR_QUOTED.sub(" ", sql)) is not None
