"""The entry point of the payment service: charges, refunds and their ledger."""

import payment.parts
import payment.tuning  # noqa: F401  (imported to register)
from payment import bookkeeping, three_d_secure, webhooks  # noqa: F401  (imported to register)
from payment.api import router
from payment.grpc import PaymentServicer
from payment.service import service
from shop.payment.v1.payment_pb2_grpc import add_PaymentServiceServicer_to_server

__all__ = ["service"]

service.app.include_router(router)
service.app.include_router(webhooks.router)
service.add_servicer(
    "shop.payment.v1.PaymentService", PaymentServicer, add_PaymentServiceServicer_to_server
)
