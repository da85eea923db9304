"""The coordinator, which runs all sagas of the order service."""

from dockyard import Saga, SagaRun, Transaction
from order.cart_erasure import subscribe_to_erased_carts  # Also adds its steps to ERASURE.
from order.checkout import tuning
from order.checkout.cancellation import CANCELLATION
from order.checkout.orchestrated import CHECKOUT
from order.checkout.tcc import CHECKOUT_TCC
from order.checkout.two_phase import CHECKOUT_TWO_PHASE
from order.checkout.uncoordinated_admin import UncoordinatedTransactions
from order.erasure_saga import ERASURE, ErasureInput, record_progress
from order.service import service
from shop.checkout import Checkout
from shop.coordination_modes import CoordinationMode

# The coordination modes that run as sagas.
CHECKOUT_SAGAS: dict[str, Saga[Checkout]] = {
    CoordinationMode.ORCHESTRATED.value: CHECKOUT,
    CoordinationMode.TCC.value: CHECKOUT_TCC,
    CoordinationMode.TWO_PHASE.value: CHECKOUT_TWO_PHASE,
}
CHECKOUT.prefetch(tuning.load_orders)


@ERASURE.local()
async def finish_erasure(tx: Transaction, run: SagaRun[ErasureInput]) -> None:
    if next_saga := await record_progress(tx, run):
        saga_id, saga_input = next_saga
        sagas.start(tx, ERASURE, saga_id, saga_input)


sagas = service.coordinator(
    *CHECKOUT_SAGAS.values(),
    CANCELLATION,
    ERASURE,
    transactions=UncoordinatedTransactions(),
)
subscribe_to_erased_carts(sagas)
