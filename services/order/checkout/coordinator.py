"""The coordinator, which runs all sagas of the order service."""

from dockyard import SagaRun, Transaction
from order.checkout import tuning
from order.checkout.cancellation import CANCELLATION
from order.checkout.orchestrated import CHECKOUT
from order.checkout.parts import CHECKOUT_SAGAS, SIGNAL_SUBSCRIBERS, TRANSACTIONS
from order.erasure_saga import ERASURE, ErasureInput, record_progress
from order.service import service

CHECKOUT.prefetch(tuning.load_orders)


@ERASURE.local()
async def finish_erasure(tx: Transaction, run: SagaRun[ErasureInput]) -> None:
    if next_saga := await record_progress(tx, run):
        saga_id, saga_input = next_saga
        sagas.start(tx, ERASURE, saga_id, saga_input)


sagas = service.coordinator(
    *CHECKOUT_SAGAS.values(), CANCELLATION, ERASURE, transactions=TRANSACTIONS
)
for subscribe in SIGNAL_SUBSCRIBERS:
    subscribe(sagas)
