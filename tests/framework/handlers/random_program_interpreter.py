"""The models that random programs use, and the interpreter that runs a program in a session.

A program only adds to balances, and moves a deleted card's balance to the vault. So the total of
all balances shows whether a change was lost.
"""

import gc
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable
from typing import Any, NamedTuple, cast

from sqlalchemy import BigInteger, CursorResult, ForeignKey, delete, event, orm, select, update
from sqlalchemy.exc import IntegrityError
from sqlalchemy.ext.asyncio import AsyncAttrs, AsyncSession
from sqlalchemy.orm import DeclarativeBase, InstanceState, Mapped, mapped_column, relationship
from sqlalchemy.orm.attributes import instance_state

from tests.framework.handlers.random_programs import Program, Savepoint

COLUMNS = "id int PRIMARY KEY, balance bigint NOT NULL, mirror bigint NOT NULL, label text NOT NULL"
CREATE_TABLES = (
    f"CREATE TABLE accounts ({COLUMNS})",
    f"CREATE TABLE cards ({COLUMNS}, account_id int NOT NULL REFERENCES accounts)",
    "CREATE TABLE vault (id serial PRIMARY KEY, amount bigint NOT NULL)",
)

# Called with a row's name at each `pause` step. Other transactions can run meanwhile.
PauseHook = Callable[[str], Awaitable[None]]


class Base(AsyncAttrs, DeclarativeBase):
    pass


class Wallet(Base):
    """The columns of accounts and cards. `mirror` is written from `balance`, as a decision is."""

    __abstract__ = True

    id: Mapped[int] = mapped_column(primary_key=True)
    balance: Mapped[int] = mapped_column(BigInteger)
    mirror: Mapped[int] = mapped_column(BigInteger)
    label: Mapped[str]


class Account(Wallet):
    __tablename__ = "accounts"

    cards: Mapped[list[Card]] = relationship(
        back_populates="account", cascade="all, delete-orphan", order_by="Card.id"
    )


class Card(Wallet):
    __tablename__ = "cards"

    account_id: Mapped[int] = mapped_column(ForeignKey("accounts.id"))
    account: Mapped[Account] = relationship(back_populates="cards")


class VaultEntry(Base):
    __tablename__ = "vault"

    id: Mapped[int] = mapped_column(primary_key=True)
    amount: Mapped[int] = mapped_column(BigInteger)


class KeptBalance(NamedTuple):
    """A balance in a program's variable, and how often its row had been reloaded by then."""

    value: int
    reload_count: int


class UndoError(Exception):
    """The exception with which a program rolls back a savepoint."""


def parse_row(row: str) -> tuple[type[Wallet], int]:
    """Return the model and the primary key of a row such as "card 2"."""
    kind, key = row.split()
    model = Account if kind == "account" else Card
    return model, int(key)


def name_row(state: InstanceState[Any]) -> str:
    assert state.identity is not None
    return f"{state.class_.__name__.lower()} {state.identity[0]}"


class Interpreter:
    """One attempt to run a program.

    Args:
        session: A handler's session, or a stock session.
        on_pause: Runs at each `pause` step.
        amount: What each write adds to a balance.
        keeps_assignments: If true, flush before a step that would discard the program's own assignments.

    Attributes:
        added: What the program has added to the total, apart from rolled-back savepoints.
        trace: The balances that were loaded in the program's objects after each step, by row.
    """

    def __init__(
        self, session: AsyncSession, on_pause: PauseHook, amount: int, *, keeps_assignments: bool
    ) -> None:
        self.added = 0
        self.trace: list[dict[str, int]] = []

        self._session = session
        self._on_pause = on_pause
        self._amount = amount
        self._keeps_assignments = keeps_assignments

        self._objects: dict[str, Wallet] = {}
        self._kept: dict[str, KeptBalance] = {}
        self._reload_counts: Counter[str] = Counter()
        self._is_locking = False
        session.info[Interpreter] = self

    async def run(self, program: Program) -> None:
        for step in program:
            if isinstance(step, Savepoint):
                await self._run_savepoint(step)
            else:
                operation = getattr(self, step.operation)
                await operation(step.row, **step.options)

            self._is_locking = False
            self.trace.append(self._list_loaded_balances())

    def note_reload(self, row: str) -> None:
        """Record that a balance was loaded again. Without a lock, that ends the check of a kept value."""
        if not self._is_locking:
            self._reload_counts[row] += 1

    # Operations that read

    async def get(self, row: str, lock: str | None, populate_existing: bool) -> None:
        if lock or populate_existing:
            await self._protect_assignments()

        model, key = parse_row(row)
        wallet = await self._session.get(
            model,
            key,
            with_for_update=self._begin_lock(model, lock),
            populate_existing=populate_existing,
        )
        self._hold([wallet])

    async def select(
        self,
        row: str,
        lock: str | None,
        populate_existing: bool,
        loader: str | None,
        all_rows: bool,
    ) -> None:
        model, key = parse_row(row)
        query = select(model).order_by(model.id)
        query = query.execution_options(populate_existing=populate_existing)

        if not all_rows:
            query = query.where(model.id == key)
        if loader:
            query = query.options(_create_loader(model, loader))
        if lock_options := self._begin_lock(model, lock):
            query = query.with_for_update(**lock_options)

        wallets = await self._session.scalars(query)
        self._hold(wallets.unique())

    async def load_related(self, row: str) -> None:
        wallet = await self._fetch(row)
        if isinstance(wallet, Account):
            self._hold(await wallet.awaitable_attrs.cards)
        elif isinstance(wallet, Card):
            self._hold([await wallet.awaitable_attrs.account])

    async def keep(self, row: str) -> None:
        """Copy the balance into a variable, for a later step."""
        if wallet := await self._fetch(row):
            balance = await wallet.awaitable_attrs.balance
            self._kept[row] = KeptBalance(balance, self._reload_counts[row])

    async def refresh(self, row: str, lock: str | None, attribute: str | None) -> None:
        if wallet := await self._fetch(row):
            await self._protect_assignments()

            names = [attribute] if attribute else None
            lock_options = self._begin_lock(type(wallet), lock)
            await self._session.refresh(wallet, names, with_for_update=lock_options)

    # Operations that write

    async def add(self, row: str) -> None:
        if wallet := await self._fetch(row):
            wallet.balance = await wallet.awaitable_attrs.balance + self._amount
            self._note_addition(row)

    async def add_to_kept(self, row: str) -> None:
        wallet = await self._fetch(row)
        kept = self._find_kept(row)

        if wallet and kept:
            wallet.balance = kept.value + self._amount
            self._note_addition(row)

    async def merge_kept(self, row: str) -> None:
        model, key = parse_row(row)
        kept = self._find_kept(row)
        is_expired = row in self._objects and "balance" not in vars(self._objects[row])

        if model is Account and kept and not is_expired:
            copy = Account(id=key, balance=kept.value + self._amount)
            self._hold([await self._session.merge(copy)])
            self._note_addition(row)

    async def add_in_sql(self, row: str) -> None:
        if wallet := await self._fetch(row):
            await self._protect_assignments()

            wallet.balance = type(wallet).balance + self._amount
            await self._session.flush()
            self._note_addition(row)

    async def copy_to_mirror(self, row: str) -> None:
        if wallet := await self._fetch(row):
            wallet.mirror = await self._read_balance(row, wallet)

    async def set_label(self, row: str) -> None:
        if wallet := await self._fetch(row):
            wallet.label = f"step {len(self.trace)}"

    async def update(self, row: str, synchronize: str, returning: bool) -> None:
        model, key = parse_row(row)
        statement = (
            update(model)
            .where(model.id == key)
            .values(balance=model.balance + self._amount)
            .execution_options(synchronize_session=synchronize)
        )

        if returning:
            wallets = list(await self._session.scalars(statement.returning(model)))
            self._hold(wallets)
            row_count = len(wallets)
        else:
            result = await self._session.execute(statement)
            row_count = cast(CursorResult[Any], result).rowcount

        if row_count:
            self._note_addition(row)

    async def delete(self, row: str, through: str) -> None:
        """Delete a card, and move its balance to the vault. Accounts are never deleted."""
        model, key = parse_row(row)
        card = await self._fetch(row) if model is Card else None
        if card is None:
            return

        siblings = []
        if through == "orphan":
            account = await card.awaitable_attrs.account
            siblings = await account.awaitable_attrs.cards

        balance = await self._read_balance(row, card)
        self._session.add(VaultEntry(amount=balance))

        if card in siblings:
            siblings.remove(card)
        elif through == "statement":
            await self._session.execute(delete(Card).where(Card.id == key))
        else:
            await self._session.delete(card)

        await self._session.flush()
        del self._objects[row]
        self._kept.pop(row, None)

    # Other operations

    async def drop(self, row: str) -> None:
        """Forget an object, so that it leaves the session's identity map."""
        self._objects.pop(row, None)
        gc.collect()

    async def flush(self, _row: str) -> None:
        await self._session.flush()

    async def expire(self, row: str, attribute: str | None) -> None:
        if wallet := await self._fetch(row):
            await self._protect_assignments()
            self._session.expire(wallet, [attribute] if attribute else None)

    async def expire_all(self, _row: str) -> None:
        await self._protect_assignments()
        self._session.expire_all()

    async def pause(self, row: str) -> None:
        await self._on_pause(row)

    async def _run_savepoint(self, savepoint: Savepoint) -> None:
        added_before = self.added
        kept_before = dict(self._kept)

        try:
            async with self._session.begin_nested():
                await self.run(savepoint.steps)

                if savepoint.ending == "raise":
                    raise UndoError
                if savepoint.ending == "violate a constraint":
                    self._session.add(VaultEntry(amount=None))
        except UndoError, IntegrityError:
            self.added = added_before
            self._kept = kept_before

    async def _fetch(self, row: str) -> Wallet | None:
        """Return the program's object for a row, which is loaded if necessary, or None if it was deleted."""
        if row in self._objects and not instance_state(self._objects[row]).persistent:
            del self._objects[row]

        if row not in self._objects:
            model, key = parse_row(row)
            self._hold([await self._session.get(model, key)])
        return self._objects.get(row)

    def _hold(self, wallets: Iterable[Wallet | None]) -> None:
        for wallet in filter(None, wallets):
            self._objects[name_row(instance_state(wallet))] = wallet

    def _find_kept(self, row: str) -> KeptBalance | None:
        """Return a kept balance, unless "What the check covers" in docs/reference/handlers.md forbids its use."""
        kept = self._kept.get(row)
        if kept and kept.reload_count == self._reload_counts[row]:
            return kept
        return None

    async def _read_balance(self, row: str, wallet: Wallet) -> int:
        if kept := self._find_kept(row):
            return kept.value
        return int(await wallet.awaitable_attrs.balance)

    def _begin_lock(self, model: type[Wallet], lock: str | None) -> dict[str, Any] | None:
        """Record whether the current step locks, and return its arguments for `with_for_update`."""
        self._is_locking = lock is not None
        if lock is None:
            return None
        if lock == "update of":
            return {"of": model}
        return {"read": lock == "share"}

    async def _protect_assignments(self) -> None:
        if self._keeps_assignments:
            await self._session.flush()

    def _note_addition(self, row: str) -> None:
        self.added += self._amount
        self._kept.pop(row, None)

    def _list_loaded_balances(self) -> dict[str, int]:
        balances = {row: vars(wallet).get("balance") for row, wallet in self._objects.items()}
        return {row: balance for row, balance in balances.items() if isinstance(balance, int)}


def _create_loader(model: type[Wallet], loader: str) -> orm.interfaces.ORMOption:
    related = Account.cards if model is Account else Card.account
    loaders = {
        "selectin": orm.selectinload(related),
        "joined": orm.joinedload(related, innerjoin=True),
        "only label": orm.load_only(model.label),
        "only balance": orm.load_only(model.balance),
    }
    return loaders[loader]


@event.listens_for(Wallet, "refresh", propagate=True, raw=True)
def _report_reload(
    state: InstanceState[Any], _context: object, names: Collection[str] | None
) -> None:
    interpreter = state.session.info.get(Interpreter) if state.session else None
    if interpreter and (names is None or "balance" in names):
        interpreter.note_reload(name_row(state))
