"""Distributed tracing: what an order's trace looks like, and the one kind of span that the shop adds to it.

The framework opens an OpenTelemetry span for each request, saga step and event. It passes the trace's id on, as the
W3C `traceparent`, in HTTP headers and gRPC commands. It also stores it with each saga and outbox event, so a trace
continues after a crash. One checkout is therefore one trace, in Jaeger or in `dockyard trace`:

    order: POST /v1/orders
      order: saga checkout
        order: deduct-stock
          inventory: deduct-stock          over gRPC
        order: charge
          payment: charge
            payment: psp charge            `provider_span`, below
              payment: POST                one for each attempt
                psp: POST /v1/charges      over HTTP
        order: book-shipment
          shipping: book-shipment
        order: confirm-order
          order: publish OrderConfirmed    later, from the outbox

The order service adds the attribute `dockyard.order.id` to the first span, so that you can search for an order.
"""

from contextlib import AbstractContextManager

from opentelemetry.trace import Span

from dockyard import ExternalCall
from dockyard.telemetry import child_span
from shop import span_attributes


def provider_span(operation: str, call: ExternalCall) -> AbstractContextManager[Span]:
    """Open one span for a call to the payment provider, so that its attempts and their delays show as one duration.

    `checkout_step.py` wraps each call in it:

        with provider_span("refund", call):
            await provider().refund(charged)
    """
    # The transaction's id is the order's id. Never put a card or an address in an attribute.
    attributes = {span_attributes.TRANSACTION_ID: call.transaction_id}

    # Like OpenTelemetry's `start_as_current_span`, this makes a child of the current span, and records an exception.
    return child_span(f"psp {operation}", attributes=attributes)
