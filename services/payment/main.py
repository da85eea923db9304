"""The payment service's process: the only file that knows all of it."""

from functools import partial
from pathlib import Path

from dockyard_contracts.payment.v1 import payment_pb2, payment_pb2_grpc
from libs.participant.request_keys import RequestKeys
from libs.participant.role import Role
from libs.participant.service import Participant, Resources
from services.payment.adapters.processor import BREAKER, HttpProcessor
from services.payment.adapters.queries import BACKLOG, PaymentQueries
from services.payment.adapters.unit_of_work import PaymentUnitOfWork
from services.payment.application import Application
from services.payment.background import Background
from services.payment.cashier import Cashier
from services.payment.commands import ending
from services.payment.config import PaymentSettings
from services.payment.entrypoints.events import CheckoutReactor, effects
from services.payment.entrypoints.grpc import PaymentServicer
from services.payment.entrypoints.http import router
from services.payment.handlers import PaymentHandlers, prepare, prepared_before
from services.payment.ports import Processor
from services.payment.preparations import ChargePreparations

MIGRATIONS = Path(__file__).parent / "migrations"


class PaymentService:
    """The service without its entrances and loops."""

    def __init__(self, resources: Resources[PaymentSettings], processor: Processor) -> None:
        clock, wanted = resources.clock, resources.settings
        self.units = units = resources.units(partial(PaymentUnitOfWork, clock=clock, ids=resources.ids))
        self.cashier = Cashier(PaymentHandlers(units), processor, clock)
        captures = resources.preparations(units, prepare, prepared_before)
        resources.drain.append(self.cashier.drain)
        self.role = Role(self.cashier.execute, ChargePreparations(self.cashier, captures), ending)
        self.queries = PaymentQueries(resources.database)
        self.application = Application(self.role, self.queries, RequestKeys(units), clock, resources.lease_ms)
        # Payments were written down a little earlier than they are taken on here.
        self.background = Background(self.cashier.carry_on, clock, wanted.recovery_min_age_seconds / 2)
        self.checkouts = CheckoutReactor(units, effects(clock), self.background.take_on, resources.publish)
        self.events = [self.checkouts]
        resume = partial(
            self.cashier.resume, self.queries, wanted.recovery_min_age_seconds, wanted.recovery_interval_seconds
        )
        resources.loops.extend([resume, self.background.run])
        self.answer_within_seconds = wanted.batch_response_timeout_seconds


def assemble(resources: Resources[PaymentSettings]) -> PaymentService:
    own = resources.settings
    policy = resources.safeguards.call_policy("card processor", resources.clock, BREAKER, own.psp_calls_in_flight_max)
    processor = HttpProcessor(own.psp_url, own.card_private_keys, own.psp_timeout_seconds, policy)
    resources.closing.push_async_callback(processor.close)
    return PaymentService(resources, processor)


PROCESS = Participant(
    name="payment",
    description="Accounts, payments and their ledger.",
    settings=PaymentSettings,
    migrations=MIGRATIONS,
    assemble=assemble,
    router=router,
    servicer=lambda payment, clock: PaymentServicer(payment.application, clock, payment.answer_within_seconds),
    add_servicer=payment_pb2_grpc.add_PaymentServiceServicer_to_server,
    grpc_service=payment_pb2.DESCRIPTOR.services_by_name["PaymentService"].full_name,
    backlog=BACKLOG,
).process
