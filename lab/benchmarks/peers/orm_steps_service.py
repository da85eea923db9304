"""The second service of Restate and DBOS for the ORM steps: FastAPI, and a table of the keys that it has handled."""

import os

from fastapi import FastAPI
from pydantic import BaseModel
from sqlalchemy import make_url, text
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

from lab.benchmarks.peers.checkout_steps import (
    CRASH_AFTER_COMMIT,
    MAX_CONNECTIONS,
    STEPS_DATABASE,
    crash,
    rejects,
)
from lab.benchmarks.peers.orm_steps import ORM_STEPS

CLAIM_KEY = text("INSERT INTO handled_keys VALUES (:key) ON CONFLICT DO NOTHING RETURNING true")

url = make_url(os.environ[STEPS_DATABASE]).set(drivername="postgresql+asyncpg")
engine = create_async_engine(url, pool_size=MAX_CONNECTIONS, max_overflow=0)
sessions = async_sessionmaker(engine, expire_on_commit=False)
should_crash = bool(os.environ.get(CRASH_AFTER_COMMIT))

app = FastAPI()


class StepRequest(BaseModel):
    step: str
    number: int


@app.post("/")
async def run_step(request: StepRequest) -> bool:
    """Run a step for an order, unless it has run before. Return False if the step rejects the order."""
    if rejects(request.step, request.number):
        return False

    async with sessions.begin() as session:
        is_new = await session.scalar(CLAIM_KEY, {"key": f"{request.step} {request.number}"})
        if is_new:
            await ORM_STEPS[request.step](session, request.number)

    if should_crash:
        crash()
    return True
