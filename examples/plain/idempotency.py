"""Idempotency: a payment service that charges once, however often a request arrives.

The table `barrier` has a row for each idempotency key. The row commits together with the charge, so
a retry finds it and gets the first response. The same row stops a charge that arrives after its own
refund, which sagas and TCC need.

Left out, and what would go wrong:

- Purging. The barrier grows without limit. Keep a row for longer than any client or saga retries.
- Authentication. All clients share one set of keys, so one could read or block another's request.
  Put the client's id in front of the key.
- A real payment provider. A rollback cannot undo a call to it, so pass it the key too (retry.py).
- Stored rejections. A rejection rolls the key back, so a retry runs again and may then succeed.
"""

import os
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Annotated, Any

from fastapi import FastAPI, Header, Request
from fastapi.responses import JSONResponse
from pydantic import BaseModel, Field
from sqlalchemy import Boolean, Column, Integer, MetaData, Table, Text, select
from sqlalchemy.dialects.postgresql import JSONB, insert
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker, create_async_engine

Json = dict[str, Any]

# Each service has this table in its own database.
barrier = Table(
    "barrier",
    MetaData(),
    Column("key", Text, primary_key=True),
    Column("request", JSONB),  # NULL if the compensation arrived first.
    Column("response", JSONB),
    Column("compensated", Boolean, nullable=False, default=False),
)


class RejectedError(Exception):
    """A refusal by a business rule or by the barrier. The client should not retry."""


async def run_once(
    session: AsyncSession, key: str, request: Json, action: Callable[[], Awaitable[Json]]
) -> Json:
    """Run an action unless its key is known, and return the response of its first run.

    The action must write through `session`. With a transaction of its own, a crash between the two
    commits would repeat the action.
    """
    # A concurrent request with the same key waits here until the first one commits or rolls back.
    claim = insert(barrier).values(key=key, request=request).on_conflict_do_nothing()
    if await session.scalar(claim.returning(barrier.c.key)) is not None:
        response = await action()
        store = barrier.update().where(barrier.c.key == key).values(response=response)
        await session.execute(store)
        return response

    # PostgreSQL compares the requests. In Python, a tuple would differ from its stored list.
    is_same = (barrier.c.request == request).label("is_same")
    first = (await session.execute(select(barrier, is_same).where(barrier.c.key == key))).one()
    if first.compensated:
        raise RejectedError("the request has been cancelled")
    if not first.is_same:
        raise RejectedError("the key belongs to another request")

    return dict(first.response)


async def claim_compensation(session: AsyncSession, key: str) -> Json | None:
    """Mark a key as compensated, and return the request to undo, or None if there is none.

    Undo the request through `session`, so that the mark commits with that change.
    """
    # If the key is unknown, its action may still be on the way. The new row will block it.
    mark = insert(barrier).values(key=key, compensated=True)
    mark = mark.on_conflict_do_update(
        index_elements=[barrier.c.key], set_={"compensated": True}, where=~barrier.c.compensated
    )
    request: Json | None = await session.scalar(mark.returning(barrier.c.request))
    return request


# One use: the payment service.

engine = create_async_engine(os.getenv("PAYMENT_DATABASE_URL", "postgresql+asyncpg:///payment"))
sessions = async_sessionmaker(engine)

ledger = Table(
    "ledger",
    MetaData(),
    Column("id", Integer, primary_key=True),
    Column("order_id", Text, nullable=False),
    Column("cents", Integer, nullable=False),  # Negative for a refund.
)

IdempotencyKey = Annotated[str, Header(min_length=1, max_length=200)]


class Charge(BaseModel):
    order_id: str = Field(max_length=64)
    card: str = Field(max_length=64)
    cents: int = Field(gt=0, le=1_000_000)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with engine.begin() as connection:
        for table in (barrier, ledger):
            await connection.run_sync(table.create, checkfirst=True)
    yield


app = FastAPI(lifespan=lifespan)


@app.exception_handler(RejectedError)
async def respond_to_rejection(request: Request, error: RejectedError) -> JSONResponse:
    return JSONResponse({"detail": str(error)}, status_code=409)


@app.post("/charges", status_code=201)
async def charge_card(charge: Charge, idempotency_key: IdempotencyKey) -> Json:
    async def book_charge() -> Json:
        if charge.card == "declined":
            raise RejectedError("the card was declined")

        entry = ledger.insert().values(order_id=charge.order_id, cents=charge.cents)
        return {"charge_id": await session.scalar(entry.returning(ledger.c.id))}

    # The block commits before the response is sent, so the client never hears of a lost charge.
    async with sessions.begin() as session:
        return await run_once(session, idempotency_key, charge.model_dump(), book_charge)


@app.post("/refunds", status_code=204)
async def refund(idempotency_key: IdempotencyKey) -> None:
    """Refund the charge that has this key. If it has not arrived, block it."""
    async with sessions.begin() as session:
        charge = await claim_compensation(session, idempotency_key)
        if charge is not None:
            entry = ledger.insert().values(order_id=charge["order_id"], cents=-charge["cents"])
            await session.execute(entry)
