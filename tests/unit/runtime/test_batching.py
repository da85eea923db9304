"""Natural batching: what collects, what is kept apart, and whose failure is whose."""

import asyncio
import gc
import weakref
from collections.abc import Callable, Sequence
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from libs.kernel.errors import DockyardError, InDoubt, Invalid, Locked, Overloaded, Refused, Unavailable
from libs.runtime.batching import Batcher, Coming
from libs.runtime.request_context import Caller, RequestContext, serving
from tests.fakes.manual_clock import ManualClock
from tests.unit.edge.tree import kinds
from tests.waiting import HANGS_SECONDS

AN_HOUR = 3600.0


class Handler:
    """Doubles numbers, a batch at a time, and lets the test decide when a batch may end."""

    def __init__(self, *, held: bool = False) -> None:
        self.batches: list[list[int]] = []
        self.overlapping = 0
        self.most_overlapping = 0
        self.gate = asyncio.Event()
        self.begun = asyncio.Event()
        if not held:
            self.gate.set()

    async def __call__(self, items: Sequence[int]) -> Sequence[int | DockyardError]:
        self.batches.append(list(items))
        self.overlapping += 1
        self.most_overlapping = max(self.most_overlapping, self.overlapping)
        self.begun.set()
        await self.gate.wait()
        self.overlapping -= 1
        return [2 * item for item in items]


async def all_of(batcher: Batcher[int, int], *items: int) -> list[int | BaseException]:
    return list(await asyncio.gather(*(batcher.submit(item) for item in items), return_exceptions=True))


async def test_an_idle_batcher_answers_at_once_and_what_comes_together_goes_together() -> None:
    handler = Handler()
    assert await all_of(Batcher("test", handler), 1, 2, 3) == [2, 4, 6]
    assert handler.batches == [[1, 2, 3]]


async def test_what_arrives_while_a_batch_is_in_flight_becomes_the_next_one_in_order() -> None:
    handler = Handler(held=True)
    batcher = Batcher("test", handler)
    async with asyncio.TaskGroup() as group:
        group.create_task(batcher.submit(0))
        await handler.begun.wait()
        for item in range(1, 6):
            group.create_task(batcher.submit(item))
        await asyncio.sleep(0)
        handler.gate.set()
    assert handler.batches == [[0], [1, 2, 3, 4, 5]]


async def one_by_one(batcher: Batcher[int, int], *items: int, then: Callable[[], object] = lambda: None) -> None:
    """Submits each when the batcher has had time to begin with the one before; returns when all are answered."""
    async with asyncio.timeout(HANGS_SECONDS), asyncio.TaskGroup() as group:
        for item in items:
            group.create_task(batcher.submit(item))
            for _ in range(10):
                await asyncio.sleep(0)
        if asyncio.iscoroutine(last := then()):
            await last


async def test_a_batch_waits_for_what_is_about_to_come_and_no_longer() -> None:
    handler = Handler()
    await one_by_one(Batcher("test", handler, gather=lambda waiting, _: AN_HOUR * (waiting < 3)), 1, 2, 3)
    assert handler.batches == [[1, 2, 3]]


async def test_a_batch_begins_without_what_does_not_come() -> None:
    handler = Handler()
    await one_by_one(Batcher("test", handler, gather=lambda _, waited: 0.002 - waited), 1)
    assert handler.batches == [[1]]


async def test_a_batch_begins_when_it_hears_that_nothing_more_will_come() -> None:
    handler, waits = Handler(), [AN_HOUR]
    batcher = Batcher("test", handler, gather=lambda *_: sum(waits))

    def nothing_comes() -> None:
        waits.clear()
        batcher.gather_anew()

    await one_by_one(batcher, 1, 2, then=nothing_comes)
    assert handler.batches == [[1, 2]]


async def test_neither_a_full_batch_waits_nor_one_that_is_drained() -> None:
    handler = Handler()
    batcher = Batcher("test", handler, batch_rows_max=2, gather=lambda *_: AN_HOUR)
    await one_by_one(batcher, 1, 2)
    await one_by_one(batcher, 3, then=batcher.drain)
    assert handler.batches == [[1, 2], [3]]


async def test_a_batch_is_no_longer_than_it_may_be() -> None:
    handler = Handler()
    await all_of(Batcher("test", handler, batch_rows_max=2), 1, 2, 3, 4, 5)
    assert handler.batches == [[1, 2], [3, 4], [5]]


async def test_no_more_batches_are_in_flight_than_may_be() -> None:
    handler = Handler()
    await all_of(Batcher("test", handler, batch_rows_max=1, in_flight_max=3), *range(20))
    assert handler.most_overlapping <= 3


async def test_one_refusal_is_nobody_elses() -> None:
    async def refuse_odd(items: Sequence[int]) -> Sequence[int | DockyardError]:
        return [Refused("odd") if item % 2 else item for item in items]

    outcomes = await all_of(Batcher("test", refuse_odd), 1, 2, 3, 4)
    assert [outcome if isinstance(outcome, int) else "refused" for outcome in outcomes] == ["refused", 2, "refused", 4]


@pytest.mark.parametrize("error", [Unavailable("down"), InDoubt("lost")])
async def test_what_the_world_does_to_a_batch_it_does_to_each_of_it(error: DockyardError) -> None:
    tried: list[list[int]] = []

    async def fail(items: Sequence[int]) -> Sequence[int | DockyardError]:
        tried.append(list(items))
        raise error

    outcomes = await all_of(Batcher("test", fail), 1, 2, 3)
    assert [type(outcome) for outcome in outcomes] == [type(error)] * 3
    assert tried == [[1, 2, 3]], "who is away is not asked once more for each"


POISONS = [
    *(kind("poison") for kind in kinds() if not issubclass(kind, Unavailable | InDoubt)),
    *(ZeroDivisionError(), AssertionError(), TimeoutError(), OSError()),
]


@pytest.mark.parametrize("error", POISONS, ids=lambda error: type(error).__name__)
async def test_a_poisoned_item_is_found_and_its_neighbours_are_served_once(error: Exception) -> None:
    tried: list[list[int]] = []
    had: list[int] = []

    async def choke_on_five(items: Sequence[int]) -> Sequence[int | DockyardError]:
        tried.append(list(items))
        if 5 in items:
            raise error
        had.extend(items)
        return list(items)

    outcomes = await all_of(Batcher("test", choke_on_five), *range(8))
    assert outcomes == [0, 1, 2, 3, 4, error, 6, 7]
    assert sorted(had) == [0, 1, 2, 3, 4, 6, 7]
    assert len(tried) <= 7  # halving finds one of eight in three steps, two tries each


@given(st.sets(st.integers(0, 40)), st.integers(1, 41))
def test_whoever_else_is_poisoned_every_good_item_is_served_once(poisoned: set[int], count: int) -> None:
    had: list[int] = []

    async def choke(items: Sequence[int]) -> Sequence[int | DockyardError]:
        if poisoned.intersection(items):
            raise Invalid("poison")
        had.extend(items)
        return list(items)

    outcomes = asyncio.run(all_of(Batcher("test", choke, batch_rows_max=16), *range(count)))
    good = [item for item in range(count) if item not in poisoned]
    assert sorted(had) == good
    assert [item for item, outcome in enumerate(outcomes) if not isinstance(outcome, Invalid)] == good


async def test_a_batch_that_is_stopped_while_it_is_halved_leaves_nobody_without_an_answer() -> None:
    begun = asyncio.Event()

    async def choke_then_hang(items: Sequence[int]) -> Sequence[int | DockyardError]:
        if len(items) > 1:
            raise Invalid("poison")
        if items[0] == 1:
            begun.set()
            await asyncio.Event().wait()
        return list(items)

    batcher = Batcher("test", choke_then_hang)
    async with asyncio.timeout(HANGS_SECONDS), asyncio.TaskGroup() as group:
        waiting = group.create_task(all_of(batcher, 0, 1, 2, 3))
        await begun.wait()
        for worker in batcher._workers:
            worker.cancel()
    assert [outcome if isinstance(outcome, int) else type(outcome) for outcome in waiting.result()] == [
        0,
        *[InDoubt] * 3,
    ]


async def test_a_handler_that_answers_too_little_is_loud() -> None:
    async def forgetful(items: Sequence[int]) -> Sequence[int | DockyardError]:
        return []

    (outcome,) = await all_of(Batcher("test", forgetful), 1)
    assert isinstance(outcome, AssertionError)


async def test_a_full_queue_refuses_before_any_work() -> None:
    handler = Handler(held=True)
    batcher = Batcher("test", handler, queue_rows_max=2)
    async with asyncio.TaskGroup() as group:
        group.create_task(batcher.submit(0))
        await handler.begun.wait()
        group.create_task(batcher.submit(1))
        group.create_task(batcher.submit(2))
        await asyncio.sleep(0)
        with pytest.raises(Overloaded):
            batcher.offer(3)
        with pytest.raises(Overloaded):
            await batcher.submit(3)
        handler.gate.set()
    assert handler.batches == [[0], [1, 2]]


async def test_items_of_one_key_never_share_a_batch_nor_overlap_and_keep_their_order() -> None:
    handler = Handler()
    batcher = Batcher("test", handler, in_flight_max=4, key=lambda item: item % 10)
    await all_of(batcher, 1, 11, 2, 21, 31)
    assert all(len({item % 10 for item in batch}) == len(batch) for batch in handler.batches)
    ones = [item for batch in handler.batches for item in batch if item % 10 == 1]
    assert ones == [1, 11, 21, 31]


async def test_a_submitter_that_gave_up_before_its_batch_began_is_left_out() -> None:
    handler = Handler(held=True)
    batcher = Batcher("test", handler)
    async with asyncio.TaskGroup() as group:
        group.create_task(batcher.submit(0))
        await handler.begun.wait()
        given_up = group.create_task(batcher.submit(1))
        group.create_task(batcher.submit(2))
        await asyncio.sleep(0)
        given_up.cancel()
        await asyncio.sleep(0)
        handler.gate.set()
    assert handler.batches == [[0], [2]]


async def test_a_submitter_that_gives_up_does_not_stop_its_batch() -> None:
    handler = Handler(held=True)
    batcher = Batcher("test", handler)
    async with asyncio.TaskGroup() as group:
        given_up, patient = group.create_task(batcher.submit(1)), group.create_task(batcher.submit(2))
        await handler.begun.wait()
        given_up.cancel()
        handler.gate.set()
    assert given_up.cancelled()
    assert patient.result() == 4


async def test_a_draining_batcher_finishes_what_it_took_and_takes_nothing_new() -> None:
    handler = Handler(held=True)
    batcher = Batcher("test", handler)
    async with asyncio.TaskGroup() as group:
        taken = [group.create_task(batcher.submit(item)) for item in (1, 2)]
        await handler.begun.wait()
        drained = group.create_task(batcher.drain())
        await asyncio.sleep(0)
        with pytest.raises(Unavailable):
            await batcher.submit(3)
        handler.gate.set()
    assert drained.done()
    assert [task.result() for task in taken] == [2, 4]


async def test_a_patient_item_goes_along_with_the_next_batch_or_with_the_drain() -> None:
    handler = Handler()
    batcher = Batcher("test", handler)
    async with asyncio.TaskGroup() as group:
        group.create_task(batcher.submit(1, patient=True))
        await asyncio.sleep(0)
        assert handler.batches == []
        group.create_task(batcher.submit(2))
    assert handler.batches == [[1, 2]]
    async with asyncio.TaskGroup() as group:
        group.create_task(batcher.submit(3, patient=True))
        await asyncio.sleep(0)
        await batcher.drain()
        assert handler.batches == [[1, 2], [3]]


async def test_an_offer_that_failed_is_heard_of() -> None:
    lost: list[tuple[int, str]] = []

    async def fail(items: Sequence[int]) -> Sequence[int | DockyardError]:
        raise Unavailable("down")

    batcher = Batcher("test", fail, on_lost=lambda item, error: lost.append((item, str(error))))
    batcher.offer(1)
    await batcher.drain()
    assert lost == [(1, "down")]


class Rows:
    """Rows that somebody keeps: who finds one locked waits for it here."""

    def __init__(self, *kept: str) -> None:
        self.kept = {row: asyncio.Event() for row in kept}
        self.prompt: list[list[str]] = []
        self.patient: list[list[str]] = []

    async def take(self, items: Sequence[str]) -> Sequence[str | DockyardError]:
        self.prompt.append(list(items))
        return [Locked.by(item[0]) if item[0] in self.kept else item for item in items]

    async def wait(self, items: Sequence[str]) -> Sequence[str | DockyardError]:
        self.patient.append(list(items))
        await self.kept[items[0][0]].wait()
        return items

    def batcher(self, rows_max: int = 2) -> Batcher[str, str]:
        return Batcher("test", self.take, key=lambda item: item[1:], aside=self.wait, aside_in_flight_max=rows_max)


async def turns() -> None:
    for _ in range(10):
        await asyncio.sleep(0)


async def test_a_locked_row_holds_up_those_who_want_it_and_they_wait_together() -> None:
    rows = Rows("a", "b")
    batcher = rows.batcher()
    async with asyncio.timeout(HANGS_SECONDS), asyncio.TaskGroup() as group:
        tasks = {item: group.create_task(batcher.submit(item)) for item in ("a1", "c2", "b3", "a4")}
        await turns()
        assert rows.patient == [["a1", "a4"], ["b3"]]
        assert await batcher.submit("c5") == "c5"
        tasks["a6"] = group.create_task(batcher.submit("a6"))
        await turns()
        assert [item for item, task in tasks.items() if task.done()] == ["c2"]
        rows.kept["b"].set()
        assert await tasks["b3"] == "b3"
        rows.kept["a"].set()
    assert rows.patient[2:] == [["a6"]]
    assert [task.result() for task in tasks.values()] == list(tasks)


async def test_what_shares_a_key_with_one_set_aside_waits_for_it_and_is_not_forgotten() -> None:
    rows = Rows("a")
    batcher = rows.batcher()
    async with asyncio.timeout(HANGS_SECONDS), asyncio.TaskGroup() as group:
        group.create_task(batcher.submit("a1"))
        await turns()
        twin = group.create_task(batcher.submit("c1"))
        await turns()
        assert rows.prompt == [["a1"]]
        drained = group.create_task(batcher.drain())
        await turns()
        assert not drained.done()
        rows.kept["a"].set()
    assert (twin.result(), rows.prompt) == ("c1", [["a1"], ["c1"]])


async def test_who_left_while_its_row_is_waited_for_and_comes_back_does_not_wait_for_itself() -> None:
    rows = Rows("a")
    batcher = rows.batcher()
    async with asyncio.timeout(HANGS_SECONDS), asyncio.TaskGroup() as group:
        left = group.create_task(batcher.submit("a1"))
        await turns()
        left.cancel()
        again = group.create_task(batcher.submit("a1"))
        await turns()
        assert rows.prompt == [["a1"]]
        rows.kept.pop("a").set()
    assert (again.result(), rows.prompt) == ("a1", [["a1"], ["a1"]])


async def test_who_does_not_wait_is_told_what_is_locked() -> None:
    with pytest.raises(Locked) as locked:
        await Rows("a").batcher().submit("a1", waits=False)
    assert locked.value.row == "a"


async def test_who_is_locked_out_by_nobody_knows_what_waits_alone() -> None:
    waited: list[list[int]] = []

    async def locked(items: Sequence[int]) -> Sequence[int | DockyardError]:
        raise Locked("a lock timeout")

    async def wait(items: Sequence[int]) -> Sequence[int | DockyardError]:
        waited.append(list(items))
        return items

    assert await all_of(Batcher("test", locked, aside=wait), 1, 2, 3) == [1, 2, 3]
    assert waited == [[1], [2], [3]]


async def test_an_item_whose_time_is_over_when_its_turn_comes_is_not_begun() -> None:
    clock = ManualClock()
    handler = Handler(held=True)
    batcher = Batcher("test", handler, monotonic=clock.monotonic)
    async with asyncio.TaskGroup() as group:
        group.create_task(batcher.submit(0, until=1.0))
        await handler.begun.wait()
        late = group.create_task(all_of(batcher, 1))
        group.create_task(batcher.submit(2, until=3.0))
        over = group.create_task(_until(batcher, 3, 1.5))
        await turns()
        clock.advance(2.0)
        handler.gate.set()
    assert [sorted(batch) for batch in handler.batches] == [[0], [1, 2]]
    assert (late.result(), over.result()) == ([2], "deadline-exceeded")


async def _until(batcher: Batcher[int, int], item: int, until: float) -> str:
    with pytest.raises(Unavailable) as error:
        await batcher.submit(item, until=until)
    return error.value.code


async def test_what_nobody_waits_for_when_its_turn_comes_is_not_begun() -> None:
    handler, clock, caller = Handler(held=True), ManualClock(), Caller()
    batcher = Batcher("test", handler, monotonic=clock.monotonic)

    async def submit(item: int, request: RequestContext) -> int | str:
        with serving(request):
            try:
                return await batcher.submit(item)
            except Unavailable as error:
                return error.code

    async with asyncio.TaskGroup() as group:
        asked = [group.create_task(submit(1, RequestContext()))]
        await handler.begun.wait()
        requests = (RequestContext(caller=caller), RequestContext(until=1.0), RequestContext(until=3.0))
        asked += [group.create_task(submit(item, request)) for item, request in enumerate(requests, 2)]
        await asyncio.sleep(0)
        caller.has_left = True
        clock.advance(2.0)
        handler.gate.set()
    assert [one.result() for one in asked] == [2, "deadline-exceeded", "deadline-exceeded", 8]
    assert handler.batches == [[1], [4]]


class Slowly:
    """Doubles numbers, but the odd ones only when the test says so."""

    def __init__(self) -> None:
        self.batches: list[list[int]] = []
        self.coming: list[tuple[int, asyncio.Future[int | DockyardError]]] = []
        self.has_slow = asyncio.Event()

    async def __call__(self, items: Sequence[int]) -> Sequence[int | DockyardError]:
        self.batches.append(list(items))
        return [self._later(item) if item % 2 else 2 * item for item in items]

    def _later(self, item: int) -> Coming:
        outcome: asyncio.Future[int | DockyardError] = asyncio.get_running_loop().create_future()
        self.coming.append((item, outcome))
        self.has_slow.set()
        return Coming(outcome)

    def tell(self, error: DockyardError | None = None) -> None:
        """Those that are coming are there."""
        coming, self.coming = self.coming, []
        self.has_slow.clear()
        for item, outcome in coming:
            outcome.set_result(error or 2 * item)


async def test_what_is_still_coming_keeps_nothing_but_its_own_key() -> None:
    handler = Slowly()
    batcher = Batcher("test", handler, key=lambda item: item % 10)
    async with asyncio.TaskGroup() as group:
        slow = group.create_task(batcher.submit(1))
        assert await all_of(batcher, 2, 4) == [4, 8]
        again = group.create_task(all_of(batcher, 11))
        assert await all_of(batcher, 6) == [12]
        assert handler.batches[-1] == [6], "the key of what is coming is kept"
        handler.tell()
        assert await slow == 2
        await handler.has_slow.wait()
        handler.tell(Refused("no"))
        (refused,) = await again
        assert isinstance(refused, Refused)


async def test_draining_waits_for_what_is_still_coming() -> None:
    handler = Slowly()
    batcher = Batcher("test", handler)
    async with asyncio.TaskGroup() as group:
        slow = group.create_task(batcher.submit(1))
        await handler.has_slow.wait()
        drained = group.create_task(batcher.drain())
        await turns()
        assert not drained.done()
        handler.tell()
    assert slow.result() == 2


async def test_draining_waits_for_what_was_set_aside_and_is_still_coming() -> None:
    async def locked(items: Sequence[int]) -> Sequence[DockyardError]:
        return [Locked.by("row") for _ in items]

    handler = Slowly()
    batcher: Batcher[int, int] = Batcher("test", locked, key=lambda item: item % 10, aside=handler)
    async with asyncio.TaskGroup() as group:
        first = group.create_task(batcher.submit(1))
        await handler.has_slow.wait()
        second = group.create_task(batcher.submit(11))
        await turns()
        group.create_task(batcher.drain())
        await turns()
        handler.tell()
        await handler.has_slow.wait()
        handler.tell()
    assert (first.result(), second.result()) == (2, 22)


async def test_what_was_coming_and_is_then_set_aside_keeps_its_key_no_longer() -> None:
    async def wait(items: Sequence[int]) -> Sequence[int]:
        return [2 * item for item in items]

    handler = Slowly()
    batcher: Batcher[int, int] = Batcher("test", handler, key=lambda item: item, aside=wait)
    async with asyncio.timeout(HANGS_SECONDS / 4), asyncio.TaskGroup() as group:
        for _ in range(2):
            asked = group.create_task(batcher.submit(1))
            await handler.has_slow.wait()
            handler.tell(Locked.by("row"))
            assert await asked == 2
        await batcher.drain()


async def test_rejected_item_is_freed_without_the_garbage_collector() -> None:
    """A command refers to the whole message it came in, and full collections are seconds apart under load."""

    class Parcel:
        pass

    async def reject(parcels: Sequence[Parcel]) -> Sequence[DockyardError]:
        return [Refused("too heavy") for _ in parcels]

    batcher: Batcher[Parcel, None] = Batcher("parcels", reject)
    parcels = [Parcel()]
    reference = weakref.ref(parcels[0])
    gc.disable()
    try:
        with suppress(Refused):
            await batcher.submit(parcels.pop())
        await batcher.drain()
        await asyncio.sleep(0)
        assert reference() is None
    finally:
        gc.enable()
