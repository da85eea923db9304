"""Tests of a publisher's pages, of its access rule, and of the declarations that it refuses."""

from dataclasses import dataclass
from typing import Annotated, Any

import grpc
import pytest

from dockyard import Personal, Service, StartupError, Topic
from dockyard.eventsourcing import topic_history
from dockyard.grpc.client import create_channel
from dockyard.v1.history_pb2 import ReadRequest, ReadResponse
from dockyard.v1.history_pb2_grpc import HistoryServiceStub
from dockyard.v1.participant_pb2 import DESCRIPTOR as PARTICIPANT_FILE
from tests.framework.eventsourcing.history.library import (
    SECRET,
    Borrowed,
    Lending,
    Library,
    Line,
    Loan,
    LoanBegan,
    Reminded,
    Statistics,
    create_topic,
    to_message,
)
from tests.support.running_service import run_service


@dataclass(frozen=True)
class Addressed:
    email: Annotated[str | None, Personal()]


async def read(library: Library, secret: str = SECRET, **fields: Any) -> ReadResponse:
    request = ReadRequest(**{"topic": "loans", "limit": 500, **fields})
    async with create_channel(f"127.0.0.1:{library.ports[0]}") as channel:
        metadata = [("authorization", f"Bearer {secret}")]
        return await HistoryServiceStub(channel).Read(request, metadata=metadata)


async def ignore(_session: object, _event: object) -> None: ...


async def test_the_outbox_and_the_history_have_the_same_messages_without_personal_data(
    library: Library,
) -> None:
    def leak(_loan_id: str, event: object) -> object:
        return (
            LoanBegan(f"{event.title} for {event.email}") if isinstance(event, Borrowed) else None
        )

    async with library.publishing(lending := Lending(leak, subscribers=["mail"])) as publisher:
        await lending.record("first", Borrowed("Emma", "ada@example.com"), Reminded())
        outbox = await publisher.rows("SELECT subject, type, data FROM dockyard.outbox")

        # An event from before the field was marked has the value in its own row.
        await publisher.rows(
            """
            INSERT INTO dockyard.events
                   (stream_id, stream_type, version, type, schema_version, data, traceparent, recorded_at)
            VALUES ('first', 'Loan', 3, 'Borrowed', 1, '{"title": "Emma", "email": "ada@example.com"}', '', now())
            """
        )
        page = await read(library)

    assert outbox == [("first", "LoanBegan", b'{"title":"Emma for None"}')]
    assert [(entry.aggregate_id, entry.type, entry.data) for entry in page.entries] == outbox * 2


async def test_the_limits_of_a_page_bound_what_is_read_from_the_database(
    library: Library, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(topic_history, "MAX_PAGE_BYTES", 2500)

    # Without messages, only the size of the stored events can end the page.
    async with library.publishing(lending := Lending(lambda _id, _event: None)):
        for number in range(5):
            await lending.record(str(number), Borrowed("x" * 1000))

        first = await read(library)
        second = await read(library, after=first.reached, digest=first.digest, limit=1)

    assert (first.reached, first.settled, second.reached) == (3, 5, 4)


async def test_only_a_reader_may_read_and_it_may_call_nothing_else(library: Library) -> None:
    async with library.publishing(Lending()) as publisher:
        for arguments, code in (
            ({"secret": "t" * 43}, grpc.StatusCode.PERMISSION_DENIED),
            ({"secret": "u" * 43}, grpc.StatusCode.UNAUTHENTICATED),
            ({"topic": "fines"}, grpc.StatusCode.PERMISSION_DENIED),
        ):
            with pytest.raises(grpc.aio.AioRpcError) as raised:
                await read(library, **arguments)
            assert raised.value.code() == code

        service = PARTICIPANT_FILE.services_by_name["ParticipantService"]
        async with create_channel(f"127.0.0.1:{library.ports[0]}") as channel:
            for method in service.methods:
                call = channel.unary_unary(f"/{service.full_name}/{method.name}")
                with pytest.raises(grpc.aio.AioRpcError) as raised:
                    await call(b"", metadata=[("authorization", f"Bearer {SECRET}")])
                assert raised.value.code() == grpc.StatusCode.PERMISSION_DENIED

        async with publisher.grpc("public") as channel:
            with pytest.raises(grpc.aio.AioRpcError) as raised:
                await HistoryServiceStub(channel).Read(ReadRequest(topic="loans"))
            assert raised.value.code() == grpc.StatusCode.UNIMPLEMENTED


@pytest.mark.parametrize("readers", [["statistics"], []])
async def test_a_topic_with_a_history_refuses_a_direct_publish(
    library: Library, readers: list[str]
) -> None:
    async with library.publishing(lending := Lending(subscribers=["mail"], readers=readers)):
        with pytest.raises(ValueError, match="has a history"):
            async with lending.service.transaction() as tx:
                tx.publish(lending.topic, LoanBegan("Emma"), key="first")


async def test_declarations_that_could_never_work_stop_the_start(library: Library) -> None:
    async def start(service: Service[Any], url: str, problem: str) -> None:
        with pytest.raises(StartupError, match=problem):
            async with run_service(service, url):
                pass

    await start(Lending(events=[Addressed]).service, library.lending_url, "cannot have personal")
    await start(Statistics().service, library.statistics_url, "add it to the `follows`")

    without_history: Service[Any] = Service("lending")
    without_history.publishes(create_topic())
    await start(without_history, library.lending_url, "has `readers`, but no history")

    async with library.reading(Statistics()):
        pass
    local: Service[Any] = Service("statistics")
    local.projection(of=Loan, tables=[Line], name="lines")(ignore)
    await start(local, library.statistics_url, "has followed the events of lending")


def test_mistakes_in_a_declaration_are_named() -> None:
    async def asynchronous(_loan_id: str, _event: object) -> None: ...

    lending: Service[Any] = Service("lending")
    statistics: Service[Any] = Service("statistics")
    topic = create_topic()

    with pytest.raises(ValueError, match="single publisher"):
        Topic("loans", events=[LoanBegan], publishers=["a", "b"], subscribers=[], readers=["c"])
    with pytest.raises(TypeError, match="without `async`"):
        lending.history(topic, of=Loan)(asynchronous)
    with pytest.raises(TypeError, match="no transaction"):
        lending.history(topic, of=Loan)(lambda _tx, _loan, _event: None)
    with pytest.raises(ValueError, match="only publisher"):
        statistics.history(topic, of=Loan)(to_message)
    with pytest.raises(ValueError, match="quarantine=True"):
        statistics.projection(of=topic, tables=[Line], quarantine=True)(ignore)
    with pytest.raises(TypeError, match="one projection for each topic"):
        statistics.projection(of=[topic, Loan], tables=[Line])(ignore)
    with pytest.raises(ValueError, match="add it to `readers`"):
        statistics.projection(of=create_topic(readers=[]), tables=[Line])(ignore)
