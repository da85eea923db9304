"""The contracts and functions that the two services of the plain system share.

Every handler and hook appends a row to the table `effects`, and increases its service's counter without a lock. None
protects itself against a repeat or a race.
"""

import os
import socket

import httpx
from pydantic import BaseModel, create_model
from sqlalchemy import text
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from dockyard import (
    Action,
    ExecutionMode,
    ExternalCall,
    InDoubtError,
    RejectedError,
    Topic,
    Transaction,
)
from dockyard.choreography import Choreography, ChoreographyStep
from tests.framework.guarantees.once_only.behaviours import IS_DIRECTED, behave

SEED_ENV, FAILPOINT_PORT_ENV = "PLAIN_SEED", "PLAIN_FAILPOINT_PORT"
GROUP_COMMIT_ENV = "PLAIN_GROUP_COMMIT"
STREAMING_ENV = "PLAIN_STREAMING"
IS_STREAMING = STREAMING_ENV in os.environ
GROUP_COMMIT = bool(os.environ.get(GROUP_COMMIT_ENV))
CALL_TIMEOUT_ENV = "PLAIN_CALL_TIMEOUT_SECONDS"
CALL_TIMEOUT_SECONDS = float(os.environ.get(CALL_TIMEOUT_ENV, "1.5"))
LOSE_RESPONSE = b"L"
CLOSED = "the gate is closed"
PACKING_SECONDS = 0.25
# How long the subscriber of `ENTRIES` takes, for one event or for one batch.
ENTRY_SECONDS = 0.1
# Only the directed and the streaming system need them. The process that grants a service its topics gets none of the
# test's variables.
HAS_ALL_TOPICS = IS_DIRECTED or IS_STREAMING or SEED_ENV not in os.environ

INSERT_EFFECT = text("INSERT INTO effects (id, step, what) VALUES (:id, :step, :what)")


class Base(DeclarativeBase):
    pass


class Counter(Base):
    __tablename__ = "counters"

    name: Mapped[str] = mapped_column(primary_key=True)
    value: Mapped[int]


class Payload(BaseModel):
    """A request, result or event, with a value that a handler can change."""

    details: dict[str, str] = {}


class Work(Payload):
    name: str = ""
    is_rejected: bool = False
    api_fault: str = ""


class Announced(Payload):
    pass


class Stored(Payload):
    name: str


class Burst(BaseModel):
    """A request to publish the next entries of a key."""

    key: str
    count: int


class Entry(BaseModel):
    """An event whose number is its place among the events of its key, from 1."""

    number: int


STORE, CHARGE, REVIEW = (
    Action("depot", name, request=Work, result=Work) for name in ("store", "charge", "review")
)
NOTICES, BATCHES, DELIVERIES = (
    Topic(name, events=[Work], publishers=["desk"], subscribers=["depot"])
    for name in ("notices", "batches", "deliveries")
)
ENTRIES = Topic("entries", events=[Entry], publishers=["desk"], subscribers=["depot"])
ANNOUNCEMENTS = Topic(
    "announcements", events=[Announced], publishers=["desk"], subscribers=[], readers=["depot"]
)
DISPATCH = Action("depot", "dispatch", request=Stored)
# The second step is always unavailable, so the deadline aborts each of these flows.
STALLING = Choreography(
    "stalling",
    starter="desk",
    started=Announced,
    steps=[ChoreographyStep(STORE, completed=Stored), DISPATCH],
)
COMPLETING = Choreography(
    "completing", starter="desk", steps=[ChoreographyStep(STORE, completed=Stored)]
)

# The saga `chain` and the choreography `chained` run these same actions.
FIRST, MIDDLE, LAST = (
    Action("depot", f"store-{position}", request=Work, result=Work)
    for position in ("first", "middle", "last")
)
CHAIN = {action.name: action for action in (FIRST, CHARGE, MIDDLE, LAST)}
CHAINED = Choreography(
    "chained",
    starter="desk",
    steps=[
        ChoreographyStep(action, completed=create_model(f"Step{number}Completed", __base__=Work))
        for number, action in enumerate(CHAIN.values(), start=1)
    ],
)

# The step and its compensation each take `PACKING_SECONDS`, and the flow has a short timeout.
PACK = Action("depot", "pack", request=Work)
HURRIED = Choreography("hurried", starter="desk", steps=[PACK])


async def append(
    tx: Transaction, what: str, *arguments: object, subject: str = "", step: str = ""
) -> None:
    await behave(tx.session, subject or tx.id, step or tx.step, what, arguments)

    # Two prepared steps of one transaction cannot write the same row, and the cases of behaviours share no row.
    if tx.mode is ExecutionMode.PREPARE or IS_DIRECTED:
        tx.session.add(Counter(name=tx.new_id("own"), value=1))
    else:
        (await tx.session.get_one(Counter, "shared")).value += 1
    await tx.session.execute(
        INSERT_EFFECT, {"id": subject or tx.id, "step": step or tx.step, "what": what}
    )


def accept(work: Work) -> Work:
    if work.is_rejected:
        raise RejectedError("the order asks for a rejection", code="as-ordered")
    return work


async def call_outside(
    client: httpx.AsyncClient, call: ExternalCall, what: str, argument: object, fault: str = ""
) -> None:
    await behave(None, call.transaction_id, call.step, what, [argument])

    headers = {"Idempotency-Key": call.idempotency_key}
    body = [call.transaction_id, call.step, what, fault]
    (await client.post("/effects", json=body, headers=headers)).raise_for_status()

    await behave(None, call.transaction_id, call.step, f"sent {what}", [argument])


def report_failpoint(name: str) -> None:
    """Block this process until the test has decided what happens at a failpoint."""
    if FAILPOINT_PORT_ENV not in os.environ:
        return
    with socket.create_connection(("127.0.0.1", int(os.environ[FAILPOINT_PORT_ENV]))) as connection:
        connection.sendall(f"{os.getpid()} {name}\n".encode())
        if connection.recv(1) == LOSE_RESPONSE:
            raise InDoubtError("the response was lost")
