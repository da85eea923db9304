"""Bugs in the order service: callers are answered with what is not theirs or not so, and orders end in two ways."""

from tests.mutants.bug import Bug

READING, RESOLVE = "tests/integration/order/test_reading.py", "tests/integration/order/test_resolve.py"
CHOREOGRAPHY, PAGES = "tests/integration/order/test_choreography.py", "tests/integration/test_order_of_texts.py"
CATALOGUE, CALLS = "tests/integration/order/test_catalogue.py", "tests/unit/order/test_participants.py"
HANDLERS, DOMAIN, QUERIES = (f"services/order/{name}.py" for name in ("handlers", "domain", "adapters/queries"))
PARTICIPANTS = "libs/saga/remote.py"
CANCELLING = "tests/integration/order/test_cancelling_elsewhere.py"

BUGS = (
    Bug(
        "a page of everybody's orders begins with the last of the one before",
        QUERIES,
        "WHERE view.order_id < :before ORDER BY",
        "WHERE view.order_id <= :before ORDER BY",
        (f"{PAGES}::test_orders_are_paged_newest_first",),
    ),
    Bug(
        "between two pages an order is skipped",
        QUERIES,
        "views[-1].order_id if len(shown) > limit",
        "shown[-1].view.order_id if len(shown) > limit",
        (f"{PAGES}::test_orders_are_paged_newest_first",),
    ),
    Bug(
        "a read does not care what its reader was told",
        QUERIES,
        "if shown and reached >= after and not shown[0].is_aside:",
        "if shown and not shown[0].is_aside:",
        (f"{READING}::test_whoever_waited_reads_what_they_were_answered",),
    ),
    Bug(
        "Dockyard-After is ignored",
        "services/order/entrypoints/http.py",
        "await queries.get(order_id, least)",
        "await queries.get(order_id)",
        (f"{READING}::test_whoever_waited_reads_what_they_were_answered",),
    ),
    Bug(
        "a list does not care what its reader was told",
        QUERIES,
        "        if reached < after:\n",
        "        if reached < 0:\n",
        (f"{READING}::test_a_list_shows_what_its_reader_was_told_or_says_that_it_cannot",),
    ),
    Bug(
        "a position is older than the order that it comes with",
        QUERIES,
        "max(order.position, after)",
        "max(1, after)",
        (f"{READING}::test_an_order_that_the_view_goes_on_without_is_read_from_its_events",),
    ),
    Bug(
        "a list says where this process is, and shows what another has fed",
        QUERIES,
        'return Page(views, views[-1].order_id if len(shown) > limit else ""), reached',
        'return Page(views, views[-1].order_id if len(shown) > limit else ""), self._projector.position',
        (f"{READING}::test_the_position_of_a_read_covers_it_whoever_feeds_the_view",),
    ),
    Bug(
        "a key that cancelled one order cancels another",
        HANDLERS,
        "if isinstance(claim, Replay) and claim.answer.decode() == order.order_id:",
        "if isinstance(claim, Replay):",
        (f"{READING}::test_a_key_that_cancelled_one_order_cancels_no_other",),
    ),
    Bug(
        "a repeat is answered with another order",
        HANDLERS,
        "return replays[kept]",
        "return next(iter(replays.values()))",
        (f"{READING}::test_repeats_that_arrive_together_are_each_answered_with_their_own_order",),
    ),
    Bug(
        "a twin of a request that is still worked on is worked on as well",
        "services/order/application.py",
        "(asked := self._running.get(name)) is not None",
        "(asked := self._running.get(name)) == b''",
        (
            "tests/unit/order/test_application.py::test_a_request_whose_twin_is_being_worked_on_is_answered_and_leaves_nothing_behind",
        ),
    ),
    Bug(
        "a cancellation does not wait for a confirmation under way",
        HANDLERS,
        "    await unit.choreographies.lock(contended)\n",
        "",
        (f"{CHOREOGRAPHY}::test_a_cancellation_waits_for_a_confirmation_under_way_and_comes_second",),
    ),
    Bug(
        "an order is confirmed whose checkout was given up",
        DOMAIN,
        "    if order.withdrawn:\n        raise Refused",
        "    if order.withdrawn and order.decided:\n        raise Refused",
        (f"{RESOLVE}::test_an_undecided_order_is_withdrawn_before_the_answer_and_never_confirmed",),
    ),
    Bug(
        "an order is confirmed that its customer asked to cancel",
        DOMAIN,
        "    if order.cancel_requested:\n        raise Refused",
        "    if order.cancel_requested and order.decided:\n        raise Refused",
        ("tests/unit/order/test_domain.py::test_an_order_its_customer_wants_cancelled_is_not_confirmed",),
    ),
    Bug(
        "an undecided order is said to be cancelled and nothing is written down",
        "services/order/coordination/coordinator.py",
        'if undecided and without("decision-log"):',
        "if undecided:",
        (f"{RESOLVE}::test_an_undecided_order_is_withdrawn_before_the_answer_and_never_confirmed",),
    ),
    Bug(
        "a change that lost its place in the stream is said to be written",
        HANDLERS,
        "_written(next(stored)) if isinstance(outcome, Appended) else",
        "Written(next(stored) or outcome.after) if isinstance(outcome, Appended) else",
        (f"{RESOLVE}::test_who_changes_an_order_that_was_changed_meanwhile_is_told_to_try_again",),
    ),
    Bug(
        "an old price that comes late replaces the new one",
        "services/order/adapters/catalogue.py",
        "     WHERE catalogue.revision < excluded.revision\n",
        "",
        (f"{CATALOGUE}::test_an_answer_that_is_no_newer_than_the_copy_changes_nothing",),
    ),
    Bug(
        "a product that is not heard of yet does not exist",
        "services/order/adapters/catalogue.py",
        "        if not absent:\n            return\n",
        "        if not absent or self._present:\n            return\n",
        (f"{CATALOGUE}::test_a_product_that_the_copy_lacks_is_asked_for_and_can_be_ordered",),
    ),
    Bug(
        "the earliest deadline is taken for a batch",
        PARTICIPANTS,
        "min(max(left), CALL_SECONDS_MAX)",
        "min(*left, CALL_SECONDS_MAX)",
        (f"{CALLS}::test_a_call_lasts_as_long_as_its_last_command_and_each_says_what_is_left_of_its_own_time",),
    ),
    Bug(
        "who lets go of a lock queues behind those who wait for it",
        PARTICIPANTS,
        "return self._taking if command.operation is Operation.DO else self._ending\n",
        "return self._taking\n",
        (f"{CALLS}::test_what_ends_an_effect_waits_for_nobody_who_takes_one",),
    ),
    Bug(
        "a participant's doubt is taken for nothing that happened",
        PARTICIPANTS,
        "error = Unavailable if fault.kind == participant_pb2.FAULT_KIND_UNAVAILABLE else InDoubt",
        "error = Unavailable",
        (f"{CALLS}::test_what_is_no_answer_says_whether_it_may_have_happened",),
    ),
    Bug(
        "a view that is fed once more goes back",
        "services/order/adapters/view.py",
        "     WHERE order_view.version < excluded.version\n",
        "",
        (f"{READING}::test_a_view_that_is_fed_once_more_does_not_go_back",),
    ),
    Bug(
        "a checkout is withdrawn while it moves",
        "services/order/adapters/choreographies.py",
        "     ORDER BY deadline_at LIMIT :limit\n       FOR UPDATE SKIP LOCKED\n",
        "     ORDER BY deadline_at LIMIT :limit\n",
        ("tests/integration/order/test_deadlines.py::test_one_that_moves_at_this_moment_is_not_withdrawn",),
    ),
    Bug(
        "a service that is away is said to have refused",
        "libs/choreography/events.py",
        "    if isinstance(outcome, Refused):\n",
        "    if isinstance(outcome, DockyardError):\n",
        ("tests/unit/choreography/test_events.py::test_only_an_answer_is_said",),
    ),
    Bug(
        "a confirmed order that is cancelled is taken back by nobody",
        HANDLERS,
        "        and result.order.decided\n",
        "        and result.order.decided is None\n",
        (f"{CHOREOGRAPHY}::test_a_cancellation_after_the_confirmation_is_a_saga_of_its_own",),
    ),
    Bug(
        "an order that the customer cancels is rejected",
        DOMAIN,
        "    if order.cancel_requested:\n        return OrderCancelled(order.cancel_requested, at)\n",
        "",
        (
            "tests/unit/order/test_domain.py::test_an_undone_checkout_rejects_the_order_or_cancels_it_when_that_was_asked",
        ),
    ),
    Bug(
        "a checkout charges something else than the total",
        "services/order/saga.py",
        "        amount=order.total,\n",
        "        amount=order.lines[0].unit_price or order.total,\n",
        ("tests/unit/order/test_checkout.py",),
    ),
    Bug(
        "those who wait for a lock let a breaker refuse everybody else",
        PARTICIPANTS,
        "return await self._execute(commands, VOTING_SHARE)\n",
        "return await self._take(commands)\n",
        (f"{CALLS}::test_prepares_that_wait_in_vain_keep_nothing_back_that_would_let_go_of_what_they_wait_for",),
    ),
    Bug(
        "what is prepared keeps its rows until the call before is answered",
        PARTICIPANTS,
        "return self._preparing if command.operation is Operation.DO else self._deciding\n",
        "return self._preparing if command.operation is Operation.DO else self._ending\n",
        (f"{CALLS}::test_who_decides_on_what_is_prepared_waits_for_no_call",),
    ),
    Bug(
        "what a participant leaves out of its answer counts as done",
        PARTICIPANTS,
        "if len(results) != len(commands):",
        "if results is None:",
        ("tests/integration/edge/test_command_streams.py::test_a_participant_of_the_version_before_is_sent_batches",),
    ),
    Bug(
        "who runs an order does not hear that it is cancelled elsewhere",
        "services/order/adapters/watch.py",
        "elif (order.decided or is_given_up) and",
        "elif order.decided and",
        (f"{CANCELLING}::test_who_runs_an_order_hears_that_it_is_cancelled_elsewhere",),
    ),
    Bug(
        "a cancellation that nobody tells of is not looked for",
        QUERIES,
        "(status <> 'pending' OR version > 1)",
        "status <> 'pending'",
        (f"{CANCELLING}::test_who_runs_an_order_finds_out_that_it_is_cancelled_though_nobody_says_so",),
    ),
)
