"""Tests that the names of errors, saga log entries and order events, which are sent or stored, never change.

Changing one breaks other versions or makes data unreadable.
"""

from typing import get_args

from dockyard.grpc.errors import WIRE_KINDS
from dockyard.saga.log.entries import AnyLogEntry
from order.domain import OrderEvent


def test_every_error_class_has_a_stable_wire_name() -> None:
    assert [kind.name for kind in WIRE_KINDS.values()] == [
        "invalid-request",
        "unauthenticated",
        "permission-denied",
        "not-found",
        "conflict",
        "request-in-progress",
        "idempotency-key-reused",
        "rejected",
        "unavailable",
        "overloaded",
        "lock-timeout",
        "in-doubt",
        "internal",  # A `GrpcRefusalError` that a servicer does not catch is a bug.
        "internal",
    ]


def test_every_saga_log_entry_has_a_stable_tag() -> None:
    assert [entry.__struct_config__.tag for entry in get_args(AnyLogEntry)] == [
        "Started",
        "TakenOver",
        "Suspended",
        "WokeUp",
        "ConditionDecided",
        "ItemsDecided",
        "StepDone",
        "DefaultUsed",
        "StepPending",
        "StepRejected",
        "StepFailed",
        "PivotDecided",
        "UndoDecided",
        "UndoDone",
        "UndoFailed",
        "CancelRequested",
        "Parked",
        "Resumed",
        "Skipped",
        "ForceClosed",
        "Ended",
    ]


def test_every_order_event_has_a_stable_name() -> None:
    assert [vars(event)["__event_schema__"].name for event in get_args(OrderEvent)] == [
        "OrderPlaced",
        "PaymentConfirmationRequested",
        "OrderConfirmed",
        "OrderRejected",
        "CancelRequested",
        "CheckoutAborted",
        "CancelRejected",
        "OrderCancelled",
        "OrderShipped",
    ]
