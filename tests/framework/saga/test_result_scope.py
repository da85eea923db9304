"""Tests that results and signals, which may have a user's own text, need the scope `operator:events`."""

from dataclasses import dataclass
from datetime import timedelta

import pytest

from dockyard import Action, RejectedError, Saga, Service
from dockyard.choreography import Choreography, ChoreographyStep
from tests.support.running_service import run_service
from tests.support.server_processes import NAMESPACE
from tests.support.tokens import bearer
from tests.support.waiting import until


@dataclass(frozen=True)
class Remark:
    text: str


@dataclass(frozen=True)
class Request:
    pass


RECORD = Action("club", "record", request=Request, result=Remark)


@pytest.mark.parametrize("sender", ["service", "operator"])
async def test_results_and_signals_need_the_scope_for_events(make_database, sender):
    service = Service("club")
    saga = Saga("signup", input=Request)

    @service.action(RECORD)
    async def record(tx, request) -> Remark:
        return Remark("secret of the action")

    @record.compensate
    async def forget(tx, result) -> None:
        pass

    @saga.local(compensate=False)
    async def note(tx, run) -> Remark:
        return Remark("secret of the local step")

    saga.step(RECORD, lambda run: run.input)
    answer = saga.wait("answer", signal=Remark, timeout=timedelta(days=1))

    @saga.pivot
    async def confirm(tx, run) -> None:
        raise RejectedError("the club is full")

    sagas = service.coordinator(saga)
    url = await make_database("club", seed_sql=["SELECT 1"])
    async with run_service(service, url, background_tasks=True) as running:
        async with service.transaction() as tx:
            saga_id = tx.new_id("signup")
            sagas.start(tx, saga, saga_id, Request())

        if sender == "service":
            async with service.transaction() as tx:
                await sagas.signal(tx, saga_id, answer, Remark("secret of the signal"))
        else:
            body = {"justification": "a test", "signal": {"text": "secret of the signal"}}
            response = await running.admin_http.post(
                f"/v1/transactions/{saga_id}/signal", json=body, headers={"Idempotency-Key": "key"}
            )
            response.raise_for_status()
        await until(lambda: running.rows("SELECT FROM dockyard.sagas WHERE status = 'ended'"))

        async def read_all(*scopes: str) -> str:
            texts = []
            for client, path in (
                (running.admin_http, "/actions"),
                (running.admin_http, f"/{saga_id}"),
                (running.admin_http, f"/{saga_id}/timeline"),
                (running.http, f"/{saga_id}/trail"),
            ):
                headers = bearer("rita", *scopes)
                response = await client.get(f"/v1/transactions{path}", headers=headers)
                texts.append(response.raise_for_status().text)
            return "".join(texts)

        restricted = await read_all("operator:read")
        whole = await read_all("operator:read", "operator:events")

    assert "secret" not in restricted
    assert "answer done" in restricted and "the club is full" in restricted
    assert all(f"secret of the {source}" in whole for source in ("action", "local step", "signal"))


async def test_the_events_of_a_choreography_need_the_scope_for_events(make_database, clean_redis):
    service = Service("club")
    flow = Choreography("signup", starter="club", steps=[ChoreographyStep(RECORD)])
    signups = service.track(flow, describe=repr)

    @service.action(RECORD)
    async def record(tx, request) -> Remark:
        return Remark("secret of the action")

    @record.compensate
    async def forget(tx, result) -> None:
        pass

    service.join(flow, RECORD)
    url = await make_database("club", seed_sql=["SELECT 1"])
    settings = {"redis_url": clean_redis, "redis_namespace": NAMESPACE}
    async with run_service(service, url, background_tasks=True, **settings) as running:
        async with service.transaction() as tx:
            flow_id = tx.new_id("signup")
            signups.start(tx, flow_id, Request())

        async def read_timeline(*scopes: str) -> str:
            path = f"/v1/transactions/{flow_id}/timeline"
            response = await running.admin_http.get(path, headers=bearer("rita", *scopes))
            return response.raise_for_status().text

        async def has_event() -> bool:
            return "Remark(text='secret" in await read_timeline("operator")

        await until(has_event)
        assert "secret" not in await read_timeline("operator:read")
