"""The optional parts of the order service: its coordination modes, and its ties to the carts and to Kafka."""

from collections.abc import Callable

from dockyard import Coordinator, Saga
from order.cart_erasure import subscribe_to_erased_carts  # Also adds its steps to the erasure.
from order.checkout.choreographed import ChoreographedMode
from order.checkout.naive import NaiveMode
from order.checkout.naive_admin import NaiveTransactions
from order.checkout.orchestrated import CHECKOUT
from order.checkout.tcc import CHECKOUT_TCC
from order.checkout.two_phase import CHECKOUT_TWO_PHASE
from order.checkout.uncoordinated import UncoordinatedMode
from shop.checkout import Checkout
from shop.coordination_modes import CoordinationMode
from shop.topics import HAS_KAFKA

if HAS_KAFKA:
    import order.kafka  # noqa: F401  (imported to register)

CHECKOUT_SAGAS: dict[str, Saga[Checkout]] = {
    CoordinationMode.ORCHESTRATED.value: CHECKOUT,
    CoordinationMode.TCC.value: CHECKOUT_TCC,
    CoordinationMode.TWO_PHASE.value: CHECKOUT_TWO_PHASE,
}
UNCOORDINATED_MODES: dict[str, UncoordinatedMode] = {
    CoordinationMode.CHOREOGRAPHED.value: ChoreographedMode(),
    CoordinationMode.NAIVE.value: NaiveMode(),
}

# The admin API's source for what the sagas' logs lack.
TRANSACTIONS = NaiveTransactions()

# Each function declares a subscriber that signals the coordinator's sagas.
SIGNAL_SUBSCRIBERS: list[Callable[[Coordinator], None]] = [
    subscribe_to_erased_carts,
]
