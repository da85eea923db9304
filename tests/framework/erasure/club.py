"""A club's service, which has a member's e-mail address in every place where the framework stores payloads."""

import asyncio
from dataclasses import dataclass
from datetime import timedelta
from typing import Annotated, Any

from pydantic import BaseModel, Field
from sqlalchemy import Column, MetaData, Table, Text, update
from sqlalchemy.dialects.postgresql import insert
from sqlalchemy.ext.asyncio import AsyncSession

from dockyard import (
    Action,
    Aggregate,
    ExternalCall,
    PendingError,
    Personal,
    RecordedEvent,
    Saga,
    Service,
    Topic,
    Transaction,
)
from dockyard.erasure import ErasureRequest, erase_action

SEED_SQL = (
    'CREATE TABLE member_list (member_id text COLLATE "C" PRIMARY KEY, email text COLLATE "C")',
)
MEMBER_LIST = Table(
    "member_list", MetaData(), Column("member_id", Text, primary_key=True), Column("email", Text)
)


@dataclass(frozen=True)
class EmailChanged:
    email: Annotated[str | None, Personal()]


class Guest(BaseModel):
    guest_id: str = Field(alias="guestId")
    email: Annotated[str | None, Personal(subject="guest_id")] = Field(alias="e-mail")

    @classmethod
    def of(cls, guest_id: str) -> Guest:
        return cls.model_validate({"guestId": guest_id, "e-mail": address_of(guest_id)})


class GuestsInvited(BaseModel):
    guests: list[Guest]


class Member(Aggregate, events=[EmailChanged, GuestsInvited], snapshot_every=2):
    email: str | None = None
    guest_emails: tuple[str | None, ...] = ()

    def apply(self, event: Any) -> None:
        if isinstance(event, EmailChanged):
            self.email = event.email
        else:
            self.guest_emails = tuple(guest.email for guest in event.guests)


@dataclass(frozen=True)
class Answer:
    pass


INVITATIONS = Topic(
    "invitations", events=[GuestsInvited], publishers=["club"], subscribers=["club"]
)
SEND_LETTER = Action("club", "send-letter", request=Guest)
INVITE = Saga("invite", input=GuestsInvited)
ANSWER = INVITE.wait("answer", signal=Answer, timeout=timedelta(days=1))
FORGET = Saga("forget", input=ErasureRequest)
ERASED = FORGET.step(erase_action("club"), lambda run: run.input, pivot=True)


def address_of(person: str) -> str:
    """Return a text that only this person's data has. It does not contain the person's id."""
    return f"{person.encode().hex()}@example.com"


class Club:
    """One replica. Its subscriber fails while `is_broken`, and its projection waits while `may_project` is clear."""

    def __init__(self) -> None:
        self.service = service = Service("club")
        self.is_broken = self.is_post_slow = False
        self.received: list[Any] = []
        self.projecting, self.may_project = asyncio.Event(), asyncio.Event()
        self.may_project.set()
        self.members = service.repository(Member)
        self.member_list = service.projection(of=Member, tables=[MEMBER_LIST], timeout_seconds=600)(
            self.list_member
        )
        self.remind = service.command(name="remind")(self.receive)
        self.send_letter = service.external_action(SEND_LETTER, key_lifetime=None)(self.post)
        service.publishes(INVITATIONS)
        service.subscribe(INVITATIONS, GuestsInvited)(self.receive)
        service.erasure()(self.erase_member)
        self.sagas = service.coordinator(INVITE, FORGET)

    async def list_member(self, session: AsyncSession, event: RecordedEvent) -> None:
        if isinstance(event.data, EmailChanged):
            self.projecting.set()
            await self.may_project.wait()
            row = insert(MEMBER_LIST).values(member_id=event.aggregate_id, email=event.data.email)
            await session.execute(
                row.on_conflict_do_update(index_elements=["member_id"], set_=row.excluded)
            )

    async def receive(self, tx: Transaction, invited: GuestsInvited) -> None:
        if self.is_broken:
            raise ValueError(f"cannot write to {invited.guests[0].email}")
        self.received.append([guest.email for guest in invited.guests])

    async def post(self, call: ExternalCall, guest: Guest) -> None:
        if self.is_post_slow:
            raise PendingError(
                "the letter is on its way", timeout=timedelta(days=1), retry_after_seconds=0.1
            )

    async def erase_member(self, tx: Transaction, request: ErasureRequest) -> None:
        await tx.session.execute(
            update(MEMBER_LIST).where(MEMBER_LIST.c.member_id == request.subject).values(email=None)
        )

    async def join(self, member_id: str, *guest_ids: str) -> None:
        async with self.service.transaction() as tx:
            tx.add(member := Member(member_id))
            member.record(EmailChanged(address_of(member_id)))
            member.record(invitation(*guest_ids))


def invitation(*guest_ids: str) -> GuestsInvited:
    return GuestsInvited(guests=[Guest.of(guest_id) for guest_id in guest_ids])
