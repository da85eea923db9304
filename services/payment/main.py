"""Composition root of the payment service, which wires its adapters, handlers and APIs together."""

from functools import partial
from pathlib import Path

from dockyard.participant.command_dispatcher import CommandDispatcher
from dockyard.participant.idempotency_keys import IdempotencyKeyStore
from dockyard.participant.service_assembly import ParticipantDefinition, ParticipantResources
from payment.adapters.payment_provider import BREAKER_CONFIG, HttpPaymentProvider
from payment.adapters.queries import BACKLOG_QUERIES, PostgresPaymentQueries
from payment.adapters.unit_of_work import PaymentUnitOfWork
from payment.application import PaymentApplicationService
from payment.commands import build_completion_command
from payment.config import PaymentSettings
from payment.entrypoints.events import CheckoutEventHandler, create_command_builders
from payment.entrypoints.grpc import PaymentServicer
from payment.entrypoints.http import create_router
from payment.handlers import PaymentCommandHandlers, build_prepared_result, prepare
from payment.payment_flow import PaymentCommandExecutor
from payment.payment_worker import PaymentWorkerPool
from payment.ports import PaymentProvider
from payment.two_phase_commit import TwoPhaseChargeParticipant
from shop.payment.v1 import payment_pb2, payment_pb2_grpc

MIGRATIONS = Path(__file__).parent / "migrations"


class PaymentComponents:
    """The wired components of the payment service, without its HTTP and gRPC servers."""

    def __init__(self, resources: ParticipantResources[PaymentSettings], provider: PaymentProvider) -> None:
        clock, settings = resources.clock, resources.settings
        self.units = units = resources.create_unit_factory(partial(PaymentUnitOfWork, clock=clock, ids=resources.ids))
        self.flow = PaymentCommandExecutor(PaymentCommandHandlers(units), provider, clock)
        captures = resources.create_prepare_manager(units, prepare, build_prepared_result)
        resources.drain_hooks.append(self.flow.drain)
        self.dispatcher = CommandDispatcher(
            self.flow.execute, TwoPhaseChargeParticipant(self.flow, captures), build_completion_command
        )
        self.queries = PostgresPaymentQueries(resources.database)
        self.application = PaymentApplicationService(
            self.dispatcher, self.queries, IdempotencyKeyStore(units), clock, resources.lease_ms
        )
        # A payment is created shortly before it is queued, so half the recovery age leaves a safety margin.
        self.workers = PaymentWorkerPool(self.flow.resume, clock, settings.recovery_min_age_seconds / 2)
        self.checkout_handler = CheckoutEventHandler(
            units, create_command_builders(clock), self.workers.enqueue, resources.wake_relay
        )
        self.event_handlers = [self.checkout_handler]
        recovery = partial(
            self.flow.run_recovery, self.queries, settings.recovery_min_age_seconds, settings.recovery_interval_seconds
        )
        resources.background_tasks.extend([recovery, self.workers.run])
        self.response_timeout_seconds = settings.batch_response_timeout_seconds


def build_service(resources: ParticipantResources[PaymentSettings]) -> PaymentComponents:
    """Build the payment service with an HTTP client for the payment provider."""
    settings = resources.settings
    policy = resources.safeguards.call_policy(
        "payment provider", resources.clock, BREAKER_CONFIG, settings.psp_calls_in_flight_max
    )
    provider = HttpPaymentProvider(
        settings.peers["psp"], settings.card_private_keys, settings.psp_timeout_seconds, policy
    )
    resources.exit_stack.push_async_callback(provider.close)
    return PaymentComponents(resources, provider)


PROCESS = ParticipantDefinition(
    name="payment",
    description="Accounts, payments and their ledger.",
    settings=PaymentSettings,
    migrations=MIGRATIONS,
    assemble=build_service,
    router=create_router,
    servicer=lambda payment, clock: PaymentServicer(payment.application, clock, payment.response_timeout_seconds),
    add_servicer=payment_pb2_grpc.add_PaymentServiceServicer_to_server,
    grpc_service=payment_pb2.DESCRIPTOR.services_by_name["PaymentService"].full_name,
    backlog=BACKLOG_QUERIES,
).process
