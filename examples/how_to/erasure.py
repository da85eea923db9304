"""A library that keeps its readers as events, a mail service that copies their addresses, and an erasure in both."""

from dataclasses import dataclass
from typing import Annotated

from fastapi import Security
from sqlalchemy import Column, MetaData, Table, Text, update
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from dockyard import (
    Aggregate,
    Caller,
    Personal,
    RecordedEvent,
    Saga,
    Service,
    Topic,
    Transaction,
    authenticate,
)
from dockyard.erasure import ErasureRequest, erase_action


@dataclass(frozen=True)
class ReaderJoined:
    reader_id: str
    email: Annotated[str | None, Personal(subject="reader_id")]


@dataclass(frozen=True)
class NewsletterRequested:
    reader_id: str
    email: Annotated[str | None, Personal(subject="reader_id")]


READERS = Topic(
    "readers", events=[NewsletterRequested], publishers=["library"], subscribers=["mail"]
)


class Reader(Aggregate, events=[ReaderJoined]):
    email: str | None = None

    def apply(self, event: ReaderJoined) -> None:
        self.email = event.email


class Base(DeclarativeBase):
    pass


class ReaderRow(Base):
    __tablename__ = "readers"

    reader_id: Mapped[str] = mapped_column(primary_key=True)
    email: Mapped[str | None]


service = Service("library")
readers = service.repository(Reader)
service.publishes(READERS)


@dataclass(frozen=True)
class Joined:
    reader_id: str


@service.command()
async def join(tx: Transaction, request: ReaderJoined) -> Joined:
    reader = Reader(request.reader_id)
    tx.add(reader)
    reader.record(request)

    event = NewsletterRequested(request.reader_id, request.email)
    tx.publish(READERS, event, key=request.reader_id)
    return Joined(request.reader_id)  # Only the id, because the result is stored.


@service.projection(of=Reader, tables=[ReaderRow])
async def reader_list(session: AsyncSession, event: RecordedEvent) -> None:
    session.add(ReaderRow(reader_id=event.aggregate_id, email=event.data.email))


@service.erasure()
async def erase_reader(tx: Transaction, request: ErasureRequest) -> None:
    await tx.session.execute(
        update(ReaderRow).filter_by(reader_id=request.subject).values(email=None)
    )


forget = Saga("forget-reader", input=ErasureRequest)
forget.step(erase_action("library"), lambda run: run.input, pivot=True)
forget.step(erase_action("mail"), lambda run: run.input, name="erase-in-mail")
sagas = service.coordinator(forget)


@dataclass(frozen=True)
class Started:
    saga_id: str


@service.command()
async def forget_reader(tx: Transaction, request: ErasureRequest) -> Started:
    saga_id = tx.new_id("erasure")
    sagas.start(tx, forget, saga_id, request)
    return Started(saga_id)


@service.app.delete("/readers/me", status_code=202)
async def delete_reader(caller: Annotated[Caller, Security(authenticate)]) -> Started:
    return await forget_reader(ErasureRequest(caller.subject), key=None)


# In a real system, the second service is a package of its own.
recipients = Table(
    "recipients", MetaData(), Column("reader_id", Text, primary_key=True), Column("email", Text)
)
mail = Service("mail")


@mail.subscribe(READERS, NewsletterRequested)
async def add_recipient(tx: Transaction, event: NewsletterRequested) -> None:
    if event.email is not None:  # None if an erasure ran while the event was queued.
        await tx.session.execute(
            recipients.insert().values(reader_id=event.reader_id, email=event.email)
        )


@mail.erasure()
async def erase_recipient(tx: Transaction, request: ErasureRequest) -> None:
    await tx.session.execute(recipients.delete().filter_by(reader_id=request.subject))
