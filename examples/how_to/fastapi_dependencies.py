"""Routes that get a session or a transaction from a FastAPI dependency."""

from collections.abc import AsyncIterator
from typing import Annotated

from fastapi import Depends, Security
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from dockyard import NotFoundError, Service, Transaction, authenticate


class Base(DeclarativeBase):
    pass


class Wallet(Base):
    __tablename__ = "wallets"

    id: Mapped[int] = mapped_column(primary_key=True)
    balance: Mapped[int]


service = Service("bank", metadata=Base.metadata)


async def get_session() -> AsyncIterator[AsyncSession]:
    async with service.session() as session:
        yield session


async def get_transaction() -> AsyncIterator[Transaction]:
    async with service.transaction() as tx:
        yield tx


# With `scope="function"`, the block ends before the response is sent.
SessionDep = Annotated[AsyncSession, Depends(get_session, scope="function")]
TransactionDep = Annotated[Transaction, Depends(get_transaction, scope="function")]


@service.app.post("/wallets/{wallet_id}/deposits", dependencies=[Security(authenticate)])
async def deposit(wallet_id: int, amount: int, tx: TransactionDep) -> int:
    wallet = await tx.session.get(Wallet, wallet_id, with_for_update=True)
    if wallet is None:
        raise NotFoundError(f"wallet {wallet_id} not found")

    wallet.balance += amount
    return wallet.balance


@service.app.get("/wallets/{wallet_id}/balance", dependencies=[Security(authenticate)])
async def show_balance(wallet_id: int, session: SessionDep) -> int:
    wallet = await session.get(Wallet, wallet_id)
    if wallet is None:
        raise NotFoundError(f"wallet {wallet_id} not found")

    return wallet.balance
