"""Deliberate bugs in the circuit breaker, retries, HTTP pool and admission control, for mutation testing."""

from tests.mutants.mutant import Mutant

CUSTOMER_LIMIT_TESTS = "tests/integration/order/test_customer_limits.py"

MUTANTS = (
    Mutant(
        "an order is not counted for its customer",
        "services/order/limits/customers.py",
        "tx.defer(_save, self)",
        "pass",
        (f"{CUSTOMER_LIMIT_TESTS}::test_concurrent_orders_on_two_replicas_stop_exactly_at_the_limit",),
    ),
    Mutant(
        "unfinished orders do not count as possible failures",
        "services/order/limits/customers.py",
        "min(unfinished_max, failed_max - len(self.failure_expiries))",
        "unfinished_max",
        (f"{CUSTOMER_LIMIT_TESTS}::test_every_kind_of_failure_counts_until_it_expires",),
    ),
    Mutant(
        "any rate limit replaces the caller's default quota",
        "libs/dockyard/resilience/admission_http.py",
        " and caller.id == client",
        "",
        ("tests/integration/edge/test_default_rate_limit.py::test_each_user_has_a_quota_for_each_route",),
    ),
    Mutant(
        "the breaker rejects critical calls",
        "libs/dockyard/resilience/call_policy.py",
        "if current_request().priority is Priority.CRITICAL:",
        "if False:",
        ("tests/unit/resilience/test_call_policy.py::test_critical_calls_bypass_an_open_breaker",),
    ),
    Mutant(
        "hedging ignores the retry budget",
        "libs/dockyard/resilience/hedge.py",
        "and self._budget.try_withdraw()",
        "",
        ("tests/unit/resilience/test_call_policy.py::test_the_retry_budget_limits_hedging",),
    ),
    Mutant(
        "the breaker counts rejections as failures",
        "libs/dockyard/resilience/circuit_breaker.py",
        "    if _is_rejection(error):\n        return True\n",
        "    if _is_rejection(error):\n        return False\n",
        ("tests/unit/resilience/test_circuit_breaker.py::test_rejections_never_open_the_breaker",),
    ),
    Mutant(
        "the breaker counts short deadlines as failures",
        "libs/dockyard/resilience/circuit_breaker.py",
        "return None if seconds < CONCLUSIVE_TIMEOUT_SECONDS else False",
        "return False",
        ("tests/unit/resilience/test_circuit_breaker.py::test_short_deadlines_and_cancellations_are_not_counted",),
    ),
    Mutant(
        "a call in doubt is retried without an idempotency key",
        "libs/dockyard/resilience/retry.py",
        "return idempotent or isinstance(error, UnavailableError)",
        "return True",
        ("tests/unit/resilience/test_retry.py::test_a_call_in_doubt_is_retried_only_if_idempotent",),
    ),
    Mutant(
        "an unavailable retry hides an attempt in doubt",
        "libs/dockyard/resilience/retry.py",
        "if not in_doubt:",
        "if True:",
        ("tests/unit/resilience/test_retry.py::test_a_call_stays_in_doubt_when_its_retry_is_unavailable",),
    ),
    Mutant(
        "stale HTTP connections stay in the pool",
        "libs/dockyard/http/connection_pool.py",
        "if session is self._current:",
        "if False:",
        ("tests/integration/test_http_client.py::test_one_stale_connection_replaces_all_idle_ones",),
    ),
    Mutant(
        "a disconnect after the request counts as not sent",
        "libs/dockyard/http/connection_pool.py",
        "if not exchange.is_sent:",
        "if True:",
        ("tests/integration/test_http_client.py::test_a_lost_response_is_in_doubt_and_not_retried_without_a_key",),
    ),
    Mutant(
        "the queue is served newest first",
        "libs/dockyard/resilience/admission.py",
        "next(iter(self._queue))",
        "next(reversed(self._queue))",
        ("tests/unit/resilience/test_admission.py::test_queued_requests_are_admitted_in_arrival_order",),
    ),
    Mutant(
        "the queue exceeds its bound",
        "libs/dockyard/resilience/admission.py",
        "len(self._queue) >= self._max_queue_length()",
        "False",
        ("tests/unit/resilience/test_admission.py::test_a_full_queue_rejects_at_once",),
    ),
    Mutant(
        "the queue stays long during overload",
        "libs/dockyard/resilience/admission.py",
        "if self.is_overloaded else unused",
        "if False else unused",
        ("tests/unit/resilience/test_admission.py::test_the_queue_is_short_until_the_overload_is_over",),
    ),
    Mutant(
        "a cancelled request keeps its slot",
        "libs/dockyard/resilience/admission.py",
        "self.release(key, WorkOutcome.ABORTED)  #",
        "pass  #",
        ("tests/unit/resilience/test_admission.py::test_a_cancelled_request_leaves_its_slot_to_the_next",),
    ),
    Mutant(
        "overload: a slow dependency counts as load",
        "libs/dockyard/resilience/concurrency_limit.py",
        "if before := self._check_shrinking(measured):",
        "if before := None:",
        ("tests/simulation/test_concurrency_limit.py::test_goodput_stays_near_what_is_possible",),
    ),
    Mutant(
        "overload: a short timeout counts as fast",
        "libs/dockyard/resilience/concurrency_limit.py",
        "self._round.timeouts += 1",
        "pass",
        (
            "tests/simulation/test_concurrency_limit.py::test_the_control_collapses_under_a_flood_that_the_limit_survives",
        ),
    ),
    Mutant(
        "overload: a busy process discards its group",
        "libs/dockyard/batching/group_timing.py",
        "max(TICK_SECONDS - late_seconds, 0)",
        "TICK_SECONDS + late_seconds",
        ("tests/unit/execution/test_group_timing.py::test_time_in_which_the_process_is_busy_is_not_a_hang",),
    ),
    Mutant(
        "overload: groups ignore their pace",
        "libs/dockyard/handlers/executor.py",
        "self._group_timing.choose_size",
        "128",
        ("tests/integration/handlers/test_queues.py::test_a_backlog_is_split_into_groups_that_finish_in_time",),
    ),
    Mutant(
        "overload: a stream's writer outlives it",
        "libs/dockyard/grpc/multiplexer.py",
        "self._writer.cancel()",
        "pass",
        ("tests/integration/edge/test_command_streams.py::test_a_stream_that_ends_during_a_write_leaves_no_task",),
    ),
    Mutant(
        "a client cannot lower its priority",
        "libs/dockyard/resilience/admission_http.py",
        "if current_request().priority is not Priority.SHEDDABLE:",
        "if True:",
        (
            "tests/unit/resilience/test_admission_http.py::test_the_route_declares_the_priority_and_a_client_can_only_lower_it",
        ),
    ),
)
