"""A service that keeps a library's readers as events, and can erase a reader's e-mail address from them."""

from dataclasses import dataclass
from typing import Annotated

from sqlalchemy import update
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from dockyard import Aggregate, Personal, RecordedEvent, Saga, Service, Transaction
from dockyard.erasure import ErasureRequest, erase_action


@dataclass(frozen=True)
class ReaderJoined:
    reader_id: str
    email: Annotated[str | None, Personal(subject="reader_id")]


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


@service.projection(of=Reader, tables=[ReaderRow])
async def reader_list(session: AsyncSession, event: RecordedEvent) -> None:
    session.add(ReaderRow(reader_id=event.aggregate_id, email=event.data.email))


@service.erasure()
async def erase_reader(tx: Transaction, request: ErasureRequest) -> None:
    await tx.session.execute(update(ReaderRow).filter_by(reader_id=request.subject).values(email=None))


forget = Saga("forget-reader", input=ErasureRequest)
forget.step(erase_action("library"), lambda run: run.input, pivot=True)
sagas = service.coordinator(forget)


@dataclass(frozen=True)
class Started:
    saga_id: str


@service.command()
async def forget_reader(tx: Transaction, request: ErasureRequest) -> Started:
    saga_id = tx.new_id("erasure")
    sagas.start(tx, forget, saga_id, request)
    return Started(saga_id)
