"""The coordinator, which runs all sagas of the order service."""

from dockyard import SagaRun, Transaction
from order.checkout.admin import UncoordinatedCheckouts
from order.checkout.cancellation import CANCELLATION
from order.checkout.orchestrated import CHECKOUT
from order.checkout.tcc import CHECKOUT_TCC
from order.checkout.two_phase import CHECKOUT_TWO_PHASE
from order.domain import ORCHESTRATED, TCC, TWO_PHASE
from order.erasure_saga import ERASURE, ErasureInput, record_progress
from order.service import service

# The coordination modes that run as sagas. Choreographed and naive checkouts have no coordinator.
CHECKOUT_SAGAS = {ORCHESTRATED: CHECKOUT, TCC: CHECKOUT_TCC, TWO_PHASE: CHECKOUT_TWO_PHASE}


@ERASURE.local()
async def finish_erasure(tx: Transaction, run: SagaRun[ErasureInput]) -> None:
    if next_saga := await record_progress(tx, run):
        sagas.start(tx, ERASURE, *next_saga)


sagas = service.coordinator(*CHECKOUT_SAGAS.values(), CANCELLATION, ERASURE, transactions=UncoordinatedCheckouts())
