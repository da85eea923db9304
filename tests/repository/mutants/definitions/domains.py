"""Deliberate bugs in the services' domain rules, for mutation testing."""

from tests.repository.mutants.mutant import Mutant

MUTANTS = (
    Mutant(
        "stock is oversold",
        "services/inventory/domain.py",
        "if stock.on_hand < line.quantity:",
        "if stock.on_hand + stock.reserved < line.quantity:",
        ("tests/shop/inventory/test_domain.py::test_held_stock_cannot_be_deducted_or_held_again",),
    ),
    Mutant(
        "a late compensation returns stock twice",
        "services/inventory/checkout_step.py",
        'filter_by(transaction_id=tx.id, status="deducted")',
        "filter_by(transaction_id=tx.id)",
        (
            "tests/framework/with_shop/inventory/test_deductions.py::test_stock_is_returned_once_after_the_idempotency_records_were_purged",
        ),
    ),
    Mutant(
        "a timeline reports a refund that did not happen",
        "libs/dockyard/admin/audit_trail.py",
        'f"nothing to undo for {self.step}"',
        "self.labels.compensated",
        ("tests/framework/guarantees/checkout/contract/test_choreography_timeline.py",),
    ),
    Mutant(
        "a charge has the time of its first attempt",
        "libs/dockyard/admin/audit_trail.py",
        "finished_at or self.claimed_at",
        "self.claimed_at",
        (
            "tests/framework/guarantees/checkout/contract/test_contract.py::test_coordination_mode_satisfies_the_contract[provider_response_lost-orchestrated]",
        ),
    ),
    Mutant(
        "a checkout succeeds although another one has ordered the cart",
        "services/cart/handlers.py",
        "raise already_ordered_error(order_id)",
        "pass",
        (
            "tests/framework/with_shop/end_to_end/test_carts.py::test_only_the_checkout_that_ordered_a_cart_succeeds_again",
        ),
    ),
    Mutant(
        "a dispatched shipment is cancelled",
        "services/shipping/domain.py",
        "if status == ShipmentStatus.DISPATCHED:",
        "if False:",
        ("tests/shop/shipping/test_domain.py::test_dispatched_shipment_cannot_be_cancelled",),
    ),
    Mutant(
        "a webhook that arrives during a call is lost",
        "libs/dockyard/participant/external/pending.py",
        "WHEN refreshes <> :refreshes THEN",
        "WHEN refreshes < :refreshes THEN",
        (
            "tests/framework/participant/test_pending_actions.py::test_a_refresh_during_a_call_is_not_lost",
        ),
    ),
    Mutant(
        "a poll repeats the creating request",
        "libs/dockyard/participant/external/calls.py",
        "if kind is call.kind else",
        "if True else",
        (
            "tests/framework/participant/test_pending_actions.py::test_polls_use_the_first_answer_and_outlive_the_key",
        ),
    ),
    Mutant(
        "a call is repeated with an expired key",
        "libs/dockyard/participant/external/calls.py",
        "key_seconds = self.functions.key_seconds_left(call)",
        "key_seconds = math.inf",
        (
            "tests/framework/participant/test_parked_calls.py::test_a_call_with_an_expired_key_is_not_repeated",
        ),
    ),
    Mutant(
        "a purged transaction is exempted from the watermark",
        "libs/dockyard/participant/retention.py",
        "WHERE id > after AND id <= upto)",
        "WHERE false)",
        (
            "tests/framework/participant/test_retention.py::test_transaction_that_another_replica_purges_meanwhile_is_not_exempted",
        ),
    ),
    Mutant(
        "an operator resolves a call whose attempt is in flight",
        "libs/dockyard/participant/external/resolution.py",
        "if call.attempt_age_seconds < executor.functions.max_attempt_seconds:",
        "if False:",
        (
            "tests/framework/participant/test_parked_calls.py::test_a_call_cannot_be_resolved_while_an_attempt_is_in_flight",
        ),
    ),
    Mutant(
        "a charge that a lookup does not find is rejected without being blocked",
        "services/payment/provider.py",
        'case [_FoundCharge(status="voided")]:',
        'case [] | [_FoundCharge(status="voided")]:',
        (
            "tests/framework/with_shop/payment/test_stored_errors.py::test_a_charge_that_is_not_found_is_blocked_before_it_is_rejected",
        ),
    ),
    Mutant(
        "a compensation that waits for its action is lost in a crash",
        "libs/dockyard/participant/external/transactions.py",
        "calls.append(UnfinishedCall(command))",
        "pass",
        (
            "tests/framework/participant/test_external_actions.py::test_an_action_in_doubt_is_resolved_first",
        ),
    ),
    Mutant(
        "an external hold is confirmed after its cancel has arrived",
        "libs/dockyard/participant/external/plan.py",
        "if step.is_undo_requested:",
        "if False:",
        (
            "tests/framework/participant/test_external_actions.py::test_a_confirm_does_not_start_once_a_compensation_waits",
        ),
    ),
    Mutant(
        "an external call is repeated while another replica is making it",
        "libs/dockyard/participant/external/transactions.py",
        "must_wait = is_in_flight and not self._functions.concurrent_attempts",
        "must_wait = False",
        (
            "tests/framework/participant/test_attempts_in_flight.py::test_another_replica_waits_for_a_slow_attempt",
        ),
    ),
    Mutant(
        "two replicas both record an external call",
        "libs/dockyard/participant/external/transactions.py",
        "if item.call.command.key in unfinished]",
        "]",
        (
            "tests/framework/participant/test_external_actions.py::test_two_replicas_repeat_one_call_and_record_it_once",
        ),
    ),
    Mutant(
        "an aborted order is confirmed",
        "services/order/domain.py",
        "        if self.abort_code:\n",
        "        if self.abort_code and self.is_decided:\n",
        (
            "tests/shop/order/test_domain.py::test_an_aborted_or_cancelled_checkout_cannot_be_confirmed",
        ),
    ),
    Mutant(
        "an order is confirmed after a cancel request",
        "services/order/domain.py",
        "        if self.cancel_requested:\n            raise RejectedError",
        "        if self.cancel_requested and self.is_decided:\n            raise RejectedError",
        (
            "tests/shop/order/test_domain.py::test_an_aborted_or_cancelled_checkout_cannot_be_confirmed",
        ),
    ),
    Mutant(
        "a cancelled order is recorded as rejected",
        "services/order/domain.py",
        "        if self.cancel_requested:\n            self.record(",
        "        if self.abort_code:\n            self.record(",
        (
            "tests/shop/order/test_domain.py::test_compensated_checkout_rejects_the_order_once_or_cancels_it_on_request",
        ),
    ),
    Mutant(
        "the checkout charges the wrong amount",
        "services/order/checkout/orchestrated.py",
        "amount=order.total,",
        "amount=order.lines[0].unit_price or order.total,",
        ("tests/framework/with_shop/order/modes/test_naive.py",),
    ),
    Mutant(
        "an upcaster also runs on new events",
        "libs/dockyard/eventsourcing/events.py",
        "in range(version, schema.version):",
        "in range(1, schema.version):",
        (
            "tests/framework/eventsourcing/test_aggregates.py::test_an_upcaster_runs_on_old_events_only",
        ),
    ),
)
