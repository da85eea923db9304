"""The checkout's steps behind FastAPI, without an engine. This shows what Dockyard's web framework costs."""

from dataclasses import dataclass
from typing import Annotated

from fastapi import FastAPI, Header

from lab.benchmarks.peers.no_engine import place

app = FastAPI()


@dataclass(frozen=True)
class Order:
    number: int


@app.post("/orders")
async def place_order(order: Order, idempotency_key: Annotated[str, Header()]) -> str:
    return await place(order.number)
