"""A participant of checkout.py: the inventory service, which uses the barrier behind gRPC.

Left out, besides what idempotency.py leaves out:

- TLS, authentication and input checks. Only the coordinator may be able to reach this service.
- Generated stubs. grpcio-tools compiles stock.proto at each start, so the messages have no types.
"""

import asyncio
import os
from typing import Any

import grpc
from sqlalchemy import Column, Integer, MetaData, Table, Text
from sqlalchemy.dialects.postgresql import insert
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

from idempotency import Json, RejectedError, barrier, claim_compensation, run_once

messages, services = grpc.protos_and_services("stock.proto")

engine = create_async_engine(os.getenv("INVENTORY_DATABASE_URL", "postgresql+asyncpg:///inventory"))
sessions = async_sessionmaker(engine)

stock = Table(
    "stock",
    MetaData(),
    Column("sku", Text, primary_key=True),
    Column("available", Integer, nullable=False),
)


class StockService:
    async def Deduct(self, request: Any, context: grpc.aio.ServicerContext[Any, Any]) -> Any:
        async def deduct() -> Json:
            # One statement both checks and deducts, so concurrent orders cannot oversell.
            update = (
                stock.update()
                .where(stock.c.sku == request.sku, stock.c.available >= request.quantity)
                .values(available=stock.c.available - request.quantity)
            )
            if await session.scalar(update.returning(stock.c.sku)) is None:
                raise RejectedError(f"{request.sku} is out of stock")
            return {}

        item = {"sku": request.sku, "quantity": request.quantity}
        try:
            async with sessions.begin() as session:
                await run_once(session, request.key, item, deduct)
        except RejectedError as error:
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, str(error))

        return messages.DeductResponse()

    async def Restock(self, request: Any, context: grpc.aio.ServicerContext[Any, Any]) -> Any:
        async with sessions.begin() as session:
            item = await claim_compensation(session, request.key)
            if item is not None:
                update = stock.update().where(stock.c.sku == item["sku"])
                await session.execute(update.values(available=stock.c.available + item["quantity"]))

        return messages.RestockResponse()


async def serve() -> None:
    async with engine.begin() as connection:
        for table in (barrier, stock):
            await connection.run_sync(table.create, checkfirst=True)

        first_delivery = insert(stock).values(sku="lamp", available=100).on_conflict_do_nothing()
        await connection.execute(first_delivery)

    server = grpc.aio.server()
    services.add_StockServicer_to_server(StockService(), server)
    server.add_insecure_port(os.getenv("INVENTORY_ADDRESS", "127.0.0.1:8002"))
    await server.start()
    try:
        await server.wait_for_termination()
    finally:
        await server.stop(grace=5)


if __name__ == "__main__":
    asyncio.run(serve())
