"""Bugs in what keeps the platform standing when more is wanted than it can do."""

from tests.mutants.bug import Bug

LIMIT, ROOM = "libs/resilience/limit.py", "libs/resilience/waiting_room.py"
RAW_HTTP = "tests/integration/edge/test_raw_http.py"
SERVER, RETRY = "libs/edge/http_protocol.py", "libs/resilience/retry.py"
WAITING = "tests/unit/resilience/test_waiting_room.py"

BUGS = (
    Bug(
        "the oldest is passed over while others come",
        ROOM,
        "min(self._grows_until, passed_over_until)",
        "self._grows_until",
        (f"{WAITING}::test_a_queue_that_goes_on_growing_passes_nobody_over_for_long",),
    ),
    Bug(
        "any bytes take room at the door",
        "libs/edge/admission.py",
        "if caller and caller not in",
        "if caller not in",
        (f"{RAW_HTTP}::test_neither_half_a_request_nor_nobodys_nor_a_callers_second_takes_room_at_the_door",),
    ),
    Bug(
        "the beginning of a flood is served oldest first",
        ROOM,
        "pop() if self._is_rush()",
        "pop() if False",
        ("tests/simulation/test_limit.py::test_those_taken_when_a_flood_begins_are_in_time_too",),
    ),
    Bug(
        "a queue that stays as long counts as growing",
        ROOM,
        "length > self._longest",
        "length >= self._longest",
        (f"{WAITING}::test_customers_who_always_come_back_do_not_keep_the_others_waiting_for_ever",),
    ),
    Bug(
        "all at the door are read for one place",
        ROOM,
        "> _unexpired(self._called):",
        "> 0:",
        (f"{WAITING}::test_in_a_rush_the_newest_is_served_first_and_not_read_before",),
    ),
    Bug(
        "a flood has a queue",
        ROOM,
        "elif self._limit.is_flooded or ",
        "elif ",
        (f"{WAITING}::test_in_a_flood_nobody_waits_and_a_free_place_is_the_next_callers",),
    ),
    Bug(
        "a flood never ends",
        LIMIT,
        "self._refused_share *= 1 - FLOOD_WEIGHT",
        "pass",
        ("tests/unit/resilience/test_limit.py::test_a_flood_is_over_when_most_are_taken_again",),
    ),
    Bug(
        "a customer's orders all begin at once",
        "libs/resilience/rate.py",
        "if policy.undelayed is None:",
        "if True:",
        ("tests/unit/order/test_application.py::test_many_orders_of_one_customer_begin_evenly_and_anothers_at_once",),
    ),
    Bug(
        "whoever waits in vain is served late",
        ROOM,
        "raise self._refuse_all()",
        "raise self._refusal()",
        (f"{WAITING}::test_when_nobody_can_wait_any_more_only_the_next_ones_do_until_that_is_over",),
    ),
    Bug(
        "a burst is refused",
        ROOM,
        "if len(self._waiting) >= room:",
        "if len(self._waiting) >= 0:",
        (f"{WAITING}::test_a_burst_waits_and_is_served_in_the_order_in_which_it_came",),
    ),
    Bug(
        "whoever gives up in the moment of his turn keeps the place",
        ROOM,
        "        self.leave(waiting.key)\n",
        "",
        (f"{WAITING}::test_who_gives_up_in_the_moment_of_his_turn_leaves_the_place",),
    ),
    Bug(
        "work that has company tells how long it takes alone",
        LIMIT,
        "if began > self._company_at:",
        "if began > 0:",
        ("tests/unit/resilience/test_limit.py::test_work_that_comes_and_goes_together_does_not_wear_the_limit_out",),
    ),
    Bug(
        "while it is crowded more wait than may",
        ROOM,
        "min(NEXT * self._limit.limit, room)",
        "NEXT * self._limit.limit",
        (f"{WAITING}::test_the_next_ones_are_among_all_who_may_be_there",),
    ),
    Bug(
        "one place is promised to many",
        ROOM,
        "if self._limit.free() <= _unexpired(self._coming):",
        "if self._limit.free() <= 0:",
        (f"{WAITING}::test_a_place_for_which_somebody_is_on_his_way_is_promised_to_nobody_else",),
    ),
    Bug(
        "whoever takes no answer has all of them made",
        SERVER,
        "if self.pipeline and self.transport.get_write_buffer_size() > HIGH_WATER_LIMIT:",
        "if False:",
        (f"{RAW_HTTP}::test_who_does_not_take_an_answer_has_no_other_one_made[True]",),
    ),
    Bug(
        "whoever takes no answer may ask for more",
        SERVER,
        "if self.pipeline or self.flow.write_paused:",
        "if self.pipeline:",
        (f"{RAW_HTTP}::test_who_does_not_take_an_answer_has_no_other_one_made[False]",),
    ),
    Bug(
        "a connection that ends keeps its requests in the room of all",
        SERVER,
        "        self.pipeline.clear()\n",
        "",
        (f"{RAW_HTTP}::test_requests_of_all_connections_wait_in_one_room",),
    ),
    Bug(
        "who leaves before his order is begun keeps its place",
        "libs/runtime/batching.py",
        "if entry.answer.cancelled():",
        "if False:",
        ("tests/unit/order/test_application.py::test_who_leaves_before_his_order_is_begun_keeps_no_place",),
    ),
    Bug(
        "who was turned away counts as silent, and his connection is ended",
        SERVER,
        "            if self._has_asked:",
        "            if self.cycle is not None:",
        (f"{RAW_HTTP}::test_who_finds_no_room_is_told_when_to_come_back_and_may_ask_again_on_the_same_connection",),
    ),
    Bug(
        "an impatient caller is refused for longer than was told",
        "libs/edge/admission.py",
        "min(error.retry_after_seconds or 0, SAME_SECONDS_MAX)",
        "SAME_SECONDS_MAX",
        (f"{RAW_HTTP}::test_an_impatient_caller_is_refused_until_the_moment_that_was_told",),
    ),
    Bug(
        "the first try is not counted",
        RETRY,
        "                    if number == 1:\n                        raise first\n",
        "",
        ("tests/unit/resilience/test_retry.py::test_attempts_end_with_the_last_error",),
    ),
)
