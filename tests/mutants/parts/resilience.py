"""Mutants of the circuit breaker, retries and admission control."""

from tests.mutants.bug import Bug

BUGS = (
    Bug(
        "the breaker rejects critical calls",
        "libs/resilience/call_policy.py",
        "if current_request().priority is Priority.CRITICAL:",
        "if False:",
        ("tests/unit/resilience/test_call_policy.py::test_what_is_critical_is_tried_though_the_breaker_is_open",),
    ),
    Bug(
        "hedging ignores the retry budget",
        "libs/resilience/hedge.py",
        "and self._budget.try_withdraw()",
        "",
        ("tests/unit/resilience/test_call_policy.py::test_when_all_reads_are_late_few_are_asked_twice",),
    ),
    Bug(
        "the breaker counts rejections as failures",
        "libs/resilience/breaker.py",
        "    if _is_rejection(error):\n        return True\n",
        "    if _is_rejection(error):\n        return False\n",
        ("tests/unit/resilience/test_breaker.py::test_a_refusal_never_opens_it",),
    ),
    Bug(
        "the breaker counts short deadlines as failures",
        "libs/resilience/breaker.py",
        "return None if seconds < CONCLUSIVE_TIMEOUT_SECONDS else False",
        "return False",
        ("tests/unit/resilience/test_breaker.py::test_callers_without_time_neither_open_it_nor_keep_it_closed",),
    ),
    Bug(
        "a call in doubt is retried without an idempotency key",
        "libs/resilience/retry.py",
        " if idempotent else isinstance(error, Unavailable)",
        "",
        ("tests/unit/resilience/test_retry.py::test_doubt_is_cleared_up_by_asking_again_only_under_the_same_key",),
    ),
    Bug(
        "an unavailable retry hides an attempt in doubt",
        "libs/resilience/retry.py",
        "if not in_doubt:",
        "if True:",
        ("tests/unit/resilience/test_retry.py::test_a_call_stays_in_doubt_when_its_retry_is_unavailable",),
    ),
    Bug(
        "stale HTTP connections stay in the pool",
        "libs/edge/http_connections.py",
        "if transport is self._current:",
        "if False:",
        ("tests/integration/test_http_client.py::test_one_stale_connection_replaces_all_idle_ones",),
    ),
    Bug(
        "a disconnect after the request counts as not sent",
        "libs/edge/http_connections.py",
        "isinstance(error.__cause__, NOT_SENT)",
        "isinstance(error, httpx.ConnectError)",
        ("tests/integration/test_http_client.py::test_a_lost_response_is_in_doubt_and_not_retried_without_a_key",),
    ),
    Bug(
        "the oldest request starves",
        "libs/resilience/waiting_room.py",
        "min(self._grows_until, passed_over_until)",
        "self._grows_until",
        ("tests/unit/resilience/test_waiting_room.py::test_a_queue_that_goes_on_growing_passes_nobody_over_for_long",),
    ),
    Bug(
        "a growing queue is served oldest first",
        "libs/resilience/waiting_room.py",
        "pop() if self._is_rush()",
        "pop() if False",
        ("tests/simulation/test_limit.py::test_those_taken_when_a_flood_begins_are_in_time_too",),
    ),
    Bug(
        "a steady queue counts as growing",
        "libs/resilience/waiting_room.py",
        "length > self._longest",
        "length >= self._longest",
        (
            "tests/unit/resilience/test_waiting_room.py::test_customers_who_always_come_back_do_not_keep_the_others_waiting_for_ever",
        ),
    ),
    Bug(
        "requests queue during overload",
        "libs/resilience/waiting_room.py",
        "elif self._limit.is_flooded or ",
        "elif ",
        (
            "tests/unit/resilience/test_waiting_room.py::test_in_a_flood_nobody_waits_and_a_free_place_is_the_next_callers",
        ),
    ),
    Bug(
        "overload never ends",
        "libs/resilience/limit.py",
        "self._refused_share *= 1 - FLOOD_WEIGHT",
        "pass",
        ("tests/unit/resilience/test_limit.py::test_a_flood_is_over_when_most_are_taken_again",),
    ),
    Bug(
        "an expired request is served late",
        "libs/resilience/waiting_room.py",
        "raise self._refuse_all()",
        "raise self._refusal()",
        (
            "tests/unit/resilience/test_waiting_room.py::test_when_nobody_can_wait_any_more_only_the_next_ones_do_until_that_is_over",
        ),
    ),
    Bug(
        "a burst is rejected",
        "libs/resilience/waiting_room.py",
        "if len(self._waiting) >= room:",
        "if len(self._waiting) >= 0:",
        ("tests/unit/resilience/test_waiting_room.py::test_a_burst_waits_and_is_served_in_the_order_in_which_it_came",),
    ),
    Bug(
        "a cancelled request keeps its slot",
        "libs/resilience/waiting_room.py",
        "        self.leave(waiting.key)\n",
        "",
        ("tests/unit/resilience/test_waiting_room.py::test_who_gives_up_in_the_moment_of_his_turn_leaves_the_place",),
    ),
    Bug(
        "concurrent work sets the baseline latency",
        "libs/resilience/limit.py",
        "if began > self._company_at:",
        "if began > 0:",
        ("tests/unit/resilience/test_limit.py::test_work_that_comes_and_goes_together_does_not_wear_the_limit_out",),
    ),
    Bug(
        "the queue exceeds its bound",
        "libs/resilience/waiting_room.py",
        "min(NEXT * self._limit.limit, room)",
        "NEXT * self._limit.limit",
        ("tests/unit/resilience/test_waiting_room.py::test_the_next_ones_are_among_all_who_may_be_there",),
    ),
    Bug(
        "one slot is promised to several requests",
        "libs/resilience/waiting_room.py",
        "if self._limit.free() <= _unexpired(self._coming):",
        "if self._limit.free() <= 0:",
        (
            "tests/unit/resilience/test_waiting_room.py::test_a_place_for_which_somebody_is_on_his_way_is_promised_to_nobody_else",
        ),
    ),
)
