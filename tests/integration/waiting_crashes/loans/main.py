"""The coordinator, with routes that start, signal and abort a loan."""

from fastapi import Security
from pydantic import BaseModel

from dockyard import IdempotencyKey, Saga, SagaRun, Service, Transaction, authenticate
from tests.integration.waiting_crashes.contracts import INSERT_EFFECT
from tests.integration.waiting_crashes.loans.saga import Application, Review, approval, loan

service = Service("loans")
survey = Saga("survey", input=Review)


def add_question(name: str) -> None:
    """Add a step that records every call, even a repeated one."""

    @survey.external(name=name, idempotent=True, compensate=False)
    async def ask(run: SagaRun[Review]) -> None:
        async with service.transaction() as tx:
            await tx.session.execute(INSERT_EFFECT, {"loan_id": run.id, "effect": name})


for question in ("first", "second", "third"):
    add_question(question)
sagas = service.coordinator(loan, survey)


class Started(BaseModel):
    loan_id: str


@service.command()
async def start(tx: Transaction, application: Application) -> Started:
    loan_id = tx.new_id("loan")
    sagas.start(tx, loan, loan_id, application)
    return Started(loan_id=loan_id)


@service.app.post("/loans", dependencies=[Security(authenticate)])
async def apply(application: Application, key: IdempotencyKey) -> Started:
    return await start(application, key=key)


@service.app.post("/surveys", dependencies=[Security(authenticate)])
async def start_survey(key: IdempotencyKey) -> str:
    return (await sagas.run(survey, Review(verdict=""), key=key)).saga_id


@service.app.post("/loans/{loan_id}/signal", dependencies=[Security(authenticate)])
async def signal(loan_id: str) -> str:
    async with service.transaction() as tx:
        return await sagas.signal(tx, loan_id, approval, Review(verdict="approved"))


@service.app.post("/loans/{loan_id}/abort", dependencies=[Security(authenticate)])
async def abort(loan_id: str) -> bool:
    async with service.transaction() as tx:
        return await sagas.abort(tx, loan_id, "withdrawn", "the applicant withdrew")
