"""Deliberate bugs in the circuit breaker, retries, HTTP pool and admission control, for mutation testing."""

from tests.repository.mutants.mutant import Mutant

BREAKER_TESTS = "tests/framework/guarantees/simulation/test_breaker_counting.py"
ATTEMPT_TESTS = "tests/framework/resilience/test_http_attempts.py"
HTTP_LIMIT_TESTS = "tests/framework/guarantees/simulation/test_http_limits.py"
CUSTOMER_LIMIT_TESTS = "tests/framework/with_shop/order/test_customer_limits.py"
LIMITER_OUTAGE_TESTS = "tests/framework/resilience/test_rate_limiter_outages.py"
LIMITER_TIMEOUT_TESTS = "tests/framework/resilience/unit/test_rate_limiter_timeouts.py"
OUTSIDE_GRPC_TESTS = "tests/framework/grpc/test_outside_grpc.py"

MUTANTS = (
    Mutant(
        "an order is not counted for its customer",
        "services/order/limits/customers.py",
        "tx.defer(_save, self)",
        "pass",
        (
            f"{CUSTOMER_LIMIT_TESTS}::test_concurrent_orders_on_two_replicas_stop_exactly_at_the_limit",
        ),
    ),
    Mutant(
        "unfinished orders do not count as possible failures",
        "services/order/limits/customers.py",
        "min(max_unfinished, failures_left)",
        "max_unfinished",
        (f"{CUSTOMER_LIMIT_TESTS}::test_every_kind_of_failure_counts_until_it_expires",),
    ),
    Mutant(
        "the rate limiter's fallback starts with full quotas",
        "libs/dockyard/resilience/rate_limiter.py",
        "self._remembered.record(change, decision)",
        "pass",
        (f"{LIMITER_OUTAGE_TESTS}::test_an_outage_gives_no_fresh_quota",),
    ),
    Mutant(
        "Redis does not learn what a replica allowed in an outage",
        "libs/dockyard/resilience/rate_limiter.py",
        "self._unsent.apply(change)",
        "pass",
        (f"{LIMITER_OUTAGE_TESTS}::test_the_counts_of_all_replicas_add_up_after_an_outage",),
    ),
    Mutant(
        "every request waits for a Redis that hangs",
        "libs/dockyard/resilience/rate_limiter.py",
        "self._is_down = True",
        "pass",
        (f"{LIMITER_TIMEOUT_TESTS}::test_a_redis_that_hangs_delays_only_the_first_requests",),
    ),
    Mutant(
        "a distant Redis has no time to reconnect",
        "libs/dockyard/network/redis_script.py",
        "MAX_ROUND_TRIPS * self._last_call_seconds",
        "self._last_call_seconds",
        (f"{LIMITER_TIMEOUT_TESTS}::test_a_healthy_redis_decides_every_request",),
    ),
    Mutant(
        "a blocked event loop counts against Redis",
        "libs/dockyard/network/redis_script.py",
        "asyncio.timeout(None)",
        "asyncio.timeout(seconds)",
        (f"{LIMITER_TIMEOUT_TESTS}::test_a_healthy_redis_decides_every_request",),
    ),
    Mutant(
        "each IPv6 address has its own quota",
        "libs/dockyard/resilience/admission_http.py",
        "else address_key(address)",
        "else address",
        (
            "tests/framework/resilience/unit/test_address_key.py::test_the_addresses_of_one_client_share_a_quota",
        ),
    ),
    Mutant(
        "the command ends in a traceback without its extra",
        "libs/dockyard_cli/__main__.py",
        "sys.exit(EXIT_ENVIRONMENT)",
        "raise",
        ("tests/cli/commands/unit/test_missing_extras.py::test_the_command_names_its_extra",),
    ),
    Mutant(
        "any rate limit replaces the caller's default quota",
        "libs/dockyard/resilience/admission_http.py",
        " and caller.id == client",
        "",
        (
            "tests/framework/resilience/test_default_rate_limit.py::test_each_user_has_a_quota_for_each_route",
        ),
    ),
    Mutant(
        "the breaker refuses critical calls",
        "libs/dockyard/resilience/call_policy.py",
        "if current_request().priority is Priority.CRITICAL:",
        "if False:",
        (
            "tests/framework/resilience/unit/test_call_policy.py::test_critical_calls_bypass_an_open_breaker",
        ),
    ),
    Mutant(
        "hedging ignores the retry budget",
        "libs/dockyard/resilience/hedge.py",
        "is_hedged = self._budget.try_withdraw()",
        "is_hedged = True",
        (
            "tests/framework/resilience/unit/test_call_policy.py::test_the_retry_budget_limits_hedging",
        ),
    ),
    Mutant(
        "the breaker counts refusals as failures",
        "libs/dockyard/resilience/breaker_call.py",
        "    if _is_refusal(error):\n            return True\n",
        "    if _is_refusal(error):\n            return False\n",
        (
            "tests/framework/resilience/unit/test_circuit_breaker.py::test_rejections_never_open_the_breaker",
        ),
    ),
    Mutant(
        "the breaker counts each attempt of a read",
        "libs/dockyard/resilience/call_policy.py",
        "breaker_key = object()",
        "breaker_key = None",
        (f"{BREAKER_TESTS}::test_the_attempts_of_a_read_count_once",),
    ),
    Mutant(
        "the breaker ignores the idempotency key",
        "libs/dockyard/resilience/http_transport.py",
        'key = request.headers.get("Idempotency-Key") or None',
        "key = None",
        (f"{BREAKER_TESTS}::test_requests_with_one_key_count_once",),
    ),
    Mutant(
        "the breaker counts cancellations",
        "libs/dockyard/resilience/breaker_call.py",
        "False if self._has_timed_out() else None",
        "False",
        (f"{BREAKER_TESTS}::test_only_own_timeouts_count",),
    ),
    Mutant(
        "the breaker misses timeouts that cancel a call",
        "libs/dockyard/resilience/breaker_call.py",
        "False if self._has_timed_out() else None",
        "None",
        (f"{BREAKER_TESTS}::test_only_own_timeouts_count",),
    ),
    Mutant(
        "the breaker counts time in a queue",
        "libs/dockyard/resilience/breaker_call.py",
        "= limit.leaves_enough_time",
        "= True",
        (f"{BREAKER_TESTS}::test_time_in_the_bulkheads_queue_does_not_count",),
    ),
    Mutant(
        "the breaker stays open for a bad record",
        "libs/dockyard/resilience/circuit_breaker.py",
        "self._has_extra_trial = is_repeat",
        "pass",
        (f"{BREAKER_TESTS}::test_bad_records_as_trials_do_not_keep_the_breaker_open",),
    ),
    Mutant(
        "the retry of a hanging trial becomes another trial",
        "libs/dockyard/resilience/circuit_breaker.py",
        "self._paused_until = until",
        "pass",
        (
            "tests/framework/guarantees/simulation/test_against_plain_httpx.py::test_trials_that_hang_are_not_retried",
        ),
    ),
    Mutant(
        "the breaker waits for a hanging trial",
        "libs/dockyard/resilience/circuit_breaker.py",
        "trial.started_at + self._config.open_seconds",
        "math.inf",
        (f"{BREAKER_TESTS}::test_hanging_calls_neither_delay_nor_undo_a_recovery",),
    ),
    Mutant(
        "the breaker counts calls of an earlier outage",
        "libs/dockyard/resilience/circuit_breaker.py",
        "call.recoveries != self._recoveries",
        "False",
        (f"{BREAKER_TESTS}::test_hanging_calls_neither_delay_nor_undo_a_recovery",),
    ),
    Mutant(
        "the breaker counts short deadlines as failures",
        "libs/dockyard/resilience/breaker_call.py",
        "return None if was_cut_short else False",
        "return False",
        (
            "tests/framework/resilience/unit/test_circuit_breaker.py::test_short_deadlines_and_cancellations_are_not_counted",
        ),
    ),
    Mutant(
        "a call in doubt is retried without an idempotency key",
        "libs/dockyard/resilience/retry.py",
        "return idempotent or isinstance(error, UnavailableError)",
        "return True",
        (
            "tests/framework/resilience/unit/test_retry.py::test_a_call_in_doubt_is_retried_only_if_idempotent",
        ),
    ),
    Mutant(
        "an unavailable retry hides an attempt in doubt",
        "libs/dockyard/resilience/retry.py",
        "if not in_doubt:",
        "if True:",
        (
            "tests/framework/resilience/unit/test_retry.py::test_a_call_stays_in_doubt_when_its_retry_is_unavailable",
        ),
    ),
    Mutant(
        "a body frees its slot at the headers",
        "libs/dockyard/resilience/http_transport.py",
        "hold=admission,",
        "hold=None,",
        (f"{HTTP_LIMIT_TESTS}::test_a_stream_holds_its_slot_and_the_pool_timeout_bounds_the_wait",),
    ),
    Mutant(
        "the bulkhead ignores the pool timeout",
        "libs/dockyard/resilience/bulkhead.py",
        "asyncio.timeout(timeout_seconds)",
        "asyncio.timeout(None)",
        (f"{HTTP_LIMIT_TESTS}::test_a_stream_holds_its_slot_and_the_pool_timeout_bounds_the_wait",),
    ),
    Mutant(
        "a refused retry hides the timeout before it",
        "libs/dockyard/resilience/http_transport.py",
        "call.attempt_errors.append(error)",
        "pass",
        (f"{HTTP_LIMIT_TESTS}::test_a_refused_retry_keeps_the_timeout_before_it",),
    ),
    Mutant(
        "a default deadline cuts a transfer",
        "libs/dockyard/resilience/http_transport.py",
        "self._deadline_seconds or math.inf",
        "self._deadline_seconds or 10.0",
        (f"{HTTP_LIMIT_TESTS}::test_a_slow_download_is_cut_only_by_a_deadline",),
    ),
    Mutant(
        "a paused process sends a request after its deadline",
        "libs/dockyard/resilience/http_attempt.py",
        "if self._is_expired():",
        "if False:",
        (
            f"{ATTEMPT_TESTS}::test_a_process_that_is_paused_on_an_open_connection_writes_nothing_more",
        ),
    ),
    Mutant(
        "a request without a trace event counts as not sent",
        "libs/dockyard/resilience/http_attempt.py",
        "return self._has_written or not (self._is_connecting or self._was_stopped)",
        "return self._has_written",
        (f"{ATTEMPT_TESTS}::test_a_request_that_is_cancelled_in_a_mock_counts_as_sent",),
    ),
    Mutant(
        "a failure to connect hides an earlier write",
        "libs/dockyard/resilience/http_attempt.py",
        "return self._has_written or not (",
        "return not (",
        (f"{ATTEMPT_TESTS}::test_a_failure_to_connect_after_a_write_does_not_hide_that_write",),
    ),
    Mutant(
        "the limit on Retry-After cuts a backoff short",
        "libs/dockyard/resilience/retry.py",
        "self.added_seconds += seconds - backoff_seconds",
        "self.added_seconds += seconds",
        (f"{HTTP_LIMIT_TESTS}::test_no_hidden_limit_cuts_a_long_backoff_short",),
    ),
    Mutant(
        "Retry-After with a fraction is ignored",
        "libs/dockyard/resilience/failure_classification.py",
        "_NUMBER_PATTERN.fullmatch(part)",
        "part.isdecimal()",
        (f"{HTTP_LIMIT_TESTS}::test_retry_after_as_a_number",),
    ),
    Mutant(
        "stale HTTP connections stay in the pool",
        "libs/dockyard/http/connection_pool.py",
        "if is_current and isinstance(error, BROKEN_CONNECTION_ERRORS):",
        "if False:",
        (
            "tests/framework/resilience/test_http_client.py::test_one_stale_connection_replaces_all_idle_ones",
        ),
    ),
    Mutant(
        "a disconnect after the request counts as not sent",
        "libs/dockyard/resilience/http_attempt.py",
        "return self._has_written or not (self._is_connecting or self._was_stopped)",
        "return False",
        (
            "tests/framework/resilience/test_http_client.py::test_a_lost_response_is_in_doubt_and_not_retried_without_a_key",
        ),
    ),
    Mutant(
        "the queue is served newest first",
        "libs/dockyard/resilience/admission.py",
        "next(iter(self._queue))",
        "next(reversed(self._queue))",
        (
            "tests/framework/resilience/unit/test_admission.py::test_queued_requests_are_admitted_in_arrival_order",
        ),
    ),
    Mutant(
        "the queue exceeds its bound",
        "libs/dockyard/resilience/admission.py",
        "len(self._queue) >= self._max_queue_length()",
        "False",
        ("tests/framework/resilience/unit/test_admission.py::test_a_full_queue_rejects_at_once",),
    ),
    Mutant(
        "the queue stays long during overload",
        "libs/dockyard/resilience/admission.py",
        "if not self.is_overloaded:",
        "if True:",
        (
            "tests/framework/resilience/unit/test_admission.py::test_the_queue_is_short_until_the_overload_is_over",
        ),
    ),
    Mutant(
        "a cancelled request keeps its slot",
        "libs/dockyard/resilience/admission.py",
        "self.release(key, WorkOutcome.ABORTED)  #",
        "pass  #",
        (
            "tests/framework/resilience/unit/test_admission.py::test_a_cancelled_request_leaves_its_slot_to_the_next",
        ),
    ),
    Mutant(
        "overload: a slow dependency counts as load",
        "libs/dockyard/resilience/concurrency_limit.py",
        "if before := self._check_shrinking(measured):",
        "if before := None:",
        (
            "tests/framework/guarantees/simulation/test_concurrency_limit.py::test_goodput_stays_near_what_is_possible",
        ),
    ),
    Mutant(
        "overload: a short timeout counts as fast",
        "libs/dockyard/resilience/concurrency_limit.py",
        "self._round.timeouts += 1",
        "pass",
        (
            "tests/framework/guarantees/simulation/test_concurrency_limit.py::test_the_control_collapses_under_a_flood_that_the_limit_survives",
        ),
    ),
    Mutant(
        "overload: a busy process discards its group",
        "libs/dockyard/batching/group_timing.py",
        "max(TICK_SECONDS - late_seconds, 0)",
        "TICK_SECONDS + late_seconds",
        (
            "tests/framework/batching/unit/test_group_timing.py::test_time_in_which_the_process_is_busy_is_not_a_hang",
        ),
    ),
    Mutant(
        "overload: groups ignore their pace",
        "libs/dockyard/handlers/group_commit.py",
        "self._group_timing.choose_size",
        "128",
        (
            "tests/framework/handlers/test_queues.py::test_a_backlog_is_split_into_groups_that_finish_in_time",
        ),
    ),
    Mutant(
        "overload: a stream's writer outlives it",
        "libs/dockyard/grpc/multiplexer.py",
        "self._writer.cancel()",
        "pass",
        (
            "tests/framework/participant/test_command_streams.py::test_a_stream_that_ends_during_a_write_leaves_no_task",
        ),
    ),
    Mutant(
        "a client cannot lower its priority",
        "libs/dockyard/resilience/admission_http.py",
        "if current_request().priority is not Priority.SHEDDABLE:",
        "if True:",
        (
            "tests/framework/resilience/unit/test_admission_http.py::test_the_route_declares_the_priority_and_a_client_can_only_lower_it",
        ),
    ),
    Mutant(
        "a redirect ends the failures in a row",
        "libs/dockyard/resilience/circuit_breaker.py",
        "if self._unreported_success not in {None, key}:",
        "if self._unreported_success is not None:",
        (f"{BREAKER_TESTS}::test_rare_requests_count_with_the_outcome_of_their_redirect",),
    ),
    Mutant(
        "gRPC: a call starts before its channel is connected",
        "libs/dockyard/resilience/grpc_service_client.py",
        "            await self.connect()\n",
        "",
        (f"{OUTSIDE_GRPC_TESTS}::test_a_call_that_was_not_sent_has_its_documented_effects",),
    ),
    Mutant(
        "gRPC: a call that timed out after its start counts as not sent",
        "libs/dockyard/resilience/grpc_service_client.py",
        "call.has_started = True",
        "pass",
        (f"{OUTSIDE_GRPC_TESTS}::test_a_timeout_is_in_doubt_only_if_the_call_has_started",),
    ),
    Mutant(
        "gRPC: a refusal is retried and opens the breaker",
        "libs/dockyard/grpc/errors.py",
        "        grpc.StatusCode.FAILED_PRECONDITION,\n",
        "",
        (f"{OUTSIDE_GRPC_TESTS}::test_a_status_has_its_documented_effects",),
    ),
    Mutant(
        "gRPC: a refusal that a handler does not catch is stored as its rejection",
        "libs/dockyard/handlers/watchdog.py",
        "except GrpcRefusalError as error:",
        "except () as error:",
        (f"{OUTSIDE_GRPC_TESTS}::test_a_refusal_of_a_lookup_is_not_the_answer_of_its_handler",),
    ),
    Mutant(
        "gRPC: an overloaded server opens the breaker",
        "libs/dockyard/resilience/breaker_call.py",
        " or failure.code == GRPC_OVERLOADED",
        "",
        (f"{OUTSIDE_GRPC_TESTS}::test_a_status_has_its_documented_effects",),
    ),
    Mutant(
        "gRPC: an outside server's details are believed",
        "libs/dockyard/grpc/client.py",
        "raise from_outside_error(error) from error",
        "raise from_rpc_error(error) from error",
        (f"{OUTSIDE_GRPC_TESTS}::test_what_a_server_says_about_its_own_calls_is_not_believed",),
    ),
    Mutant(
        "gRPC: a server's request to wait is ignored",
        "libs/dockyard/grpc/errors.py",
        "code=code, retry_after_seconds=_parse_retry_delay(error))",
        "code=code)",
        (
            f"{OUTSIDE_GRPC_TESTS}::test_a_read_is_not_retried_before_the_delay_that_the_server_asks_for",
        ),
    ),
    Mutant(
        "gRPC: an outside server gets the peer secret",
        "libs/dockyard/context/service_context.py",
        "() if is_outside else peer_metadata",
        "peer_metadata",
        (
            f"{OUTSIDE_GRPC_TESTS}::test_an_outside_server_gets_the_trace_context_but_no_secret_baggage_or_priority",
        ),
    ),
    Mutant(
        "gRPC: an outside server gets the baggage",
        "libs/dockyard/grpc/client.py",
        "baggage.clear() if is_outside else None",
        "None",
        (
            f"{OUTSIDE_GRPC_TESTS}::test_an_outside_server_gets_the_trace_context_but_no_secret_baggage_or_priority",
        ),
    ),
    Mutant(
        "gRPC: credentials for a plaintext channel are ignored",
        "libs/dockyard/grpc/client.py",
        "    if credentials is not None:\n",
        "    if False:\n",
        (f"{OUTSIDE_GRPC_TESTS}::test_a_service_does_not_start_with_an_unusable_client",),
    ),
    Mutant(
        "gRPC: a write bypasses the breaker and the bulkhead",
        "libs/dockyard/resilience/grpc_service_client.py",
        "            return await self.policy.call(\n",
        "            return await attempt()\n            await self.policy.call(\n",
        (f"{OUTSIDE_GRPC_TESTS}::test_a_write_passes_the_bulkhead_and_the_breaker_exactly_once",),
    ),
    Mutant(
        "gRPC: writes with one idempotency key each count for the breaker",
        "libs/dockyard/resilience/grpc_service_client.py",
        'dict(metadata).get("idempotency-key")',
        "None",
        (f"{OUTSIDE_GRPC_TESTS}::test_a_write_passes_the_bulkhead_and_the_breaker_exactly_once",),
    ),
    Mutant(
        "an open breaker stops a compensation that a job repeats",
        "libs/dockyard/participant/external/calls.py",
        "metadata = replace(metadata, priority=Priority.CRITICAL)",
        "pass",
        (
            f"{OUTSIDE_GRPC_TESTS}::test_a_later_phase_passes_an_open_breaker_also_when_a_job_repeats_it",
        ),
    ),
    Mutant(
        "an open breaker stops Resolve and Wake",
        "libs/dockyard/participant/termination.py",
        "RequestMetadata(priority=Priority.CRITICAL)",
        "RequestMetadata()",
        (f"{OUTSIDE_GRPC_TESTS}::test_resolve_and_wake_pass_an_open_breaker",),
    ),
)
