"""A burst waits for places; when there is no room to wait either, only the next ones do."""

from collections.abc import Callable

import pytest

from libs.kernel.errors import Overloaded
from libs.resilience.limit import CROWDED_SECONDS, GIVEN_UP, AdaptiveLimit
from libs.resilience.waiting_room import GROWING_SECONDS, PASSED_OVER_SHARE, WaitingRoom
from tests.fakes.crowd import Crowd
from tests.fakes.manual_clock import ManualClock
from tests.waiting import until

PLACES, MOST = 2, 5
# Work may take so long.
SECONDS_MAX = 60.0


class House(Crowd):
    """Two places, and room outside for three more."""

    def __init__(
        self, check_first: Callable[[], None] = lambda: None, seconds_max: float = 60, most: int = MOST
    ) -> None:
        self.clock = ManualClock()
        self.limit = AdaptiveLimit("orders", most=PLACES, seconds_max=SECONDS_MAX, clock=self.clock)
        self.room = WaitingRoom(self.limit, most=most, seconds_max=seconds_max, check_first=check_first)
        self.refused: list[str] = []
        self.read: list[str] = []

    async def come(self, *names: str) -> None:
        """Orders come in this order, and get as far as they can."""
        for name in names:
            self.send(self._order(name))
        await self.settled()

    async def knock(self, *names: str) -> None:
        """The same, through the door; one that is named in capitals turns out to be no order."""
        for name in names:
            self.send(self._request(name))
        await self.settled()

    async def _request(self, name: str) -> None:
        try:
            if turn := self.room.check():
                await turn()
        except Overloaded:
            self.refused.append(name)
            return
        self.read.append(name)
        if name.islower():
            await self._order(name)

    async def end(self, *names: str) -> None:
        """These are done."""
        for name in names:
            self.limit.leave(name)
        await self.settled()

    async def _order(self, name: str) -> None:
        try:
            await self.room.enter(name)
        except Overloaded:
            self.refused.append(name)

    @property
    def served(self) -> list[str]:
        return [str(name) for name in self.limit.under_way]


async def served(house: House, *names: str) -> None:
    """Returns when these have their places."""

    async def are_served() -> bool:
        return house.served == [*names]

    await until(are_served)


async def test_a_burst_waits_and_is_served_in_the_order_in_which_it_came() -> None:
    async with House() as house:
        await house.come("a", "b", "c", "d", "e")
        assert house.served == ["a", "b"]
        house.clock.advance(GROWING_SECONDS)
        await house.end("b")
        assert house.served == ["a", "c"]
        await house.end("a", "c")
        assert house.served == ["d", "e"]
        assert not house.refused


async def test_when_nobody_can_wait_any_more_only_the_next_ones_do_until_that_is_over() -> None:
    async with House() as house:
        await house.come("a", "b", "c", "d", "e", "f")
        assert sorted(house.refused) == ["c", "d", "e", "f"]
        assert house.served == ["a", "b"]
        await house.come("g", "h")
        assert house.refused[4:] == ["h"]
        house.clock.advance(CROWDED_SECONDS)
        await house.come("i", "j")
        house.clock.advance(GROWING_SECONDS)
        await house.end("a", "b")
        assert house.served == ["g", "i"]
        assert house.refused[4:] == ["h"]


async def test_in_a_rush_the_newest_is_served_first_and_not_read_before() -> None:
    async with House(most=10) as house:
        await house.knock(*"abcdefg")
        assert house.read == [*"abcd"]
        await house.end("a")
        assert (house.served, house.read) == (["b", "g"], [*"abcdg"])
        house.clock.advance(GROWING_SECONDS)
        await house.end("b", "g")
        await house.end("c", "d")
        assert (house.served, house.refused) == (["e", "f"], [])


async def test_a_rush_that_turns_out_to_be_a_flood_is_refused_unread() -> None:
    async with House() as house:
        await house.knock(*"abcdef")
        assert (house.read, sorted(house.refused)) == ([*"abcd"], [*"cdef"])


async def test_a_place_that_was_kept_for_what_is_no_order_goes_to_the_next() -> None:
    async with House() as house:
        await house.knock(*"abcdE")
        await house.end("a")
        await served(house, "b", "d")


async def test_customers_who_always_come_back_do_not_keep_the_others_waiting_for_ever() -> None:
    async with House() as house:
        await house.come(*"abcde")
        house.clock.advance(GROWING_SECONDS)
        for name in "abc":
            await house.end(name)
            await house.come(f"{name} again")
        assert house.served == ["d", "e"]


async def test_a_queue_that_goes_on_growing_passes_nobody_over_for_long() -> None:
    async with House(most=10) as house:
        await house.come(*"abcd")
        house.clock.advance(PASSED_OVER_SHARE * SECONDS_MAX)
        await house.come("e")
        await house.end("a")
        assert house.served == ["b", "c"]


async def test_in_a_flood_nobody_waits_and_a_free_place_is_the_next_callers() -> None:
    async with House() as house:
        await house.come(*map(str, range(100)))
        await house.end("0", "1")
        await house.end(*house.served)
        assert house.room.awaited() == PLACES
        await house.knock(*"abc")
        assert (house.served, house.refused[-1], house.room.awaited()) == (["a", "b"], "c", 0)
        house.clock.advance(CROWDED_SECONDS)
        await house.knock("d")
        assert (house.refused[-1], house.room.awaited()) == ("c", None)


async def test_the_next_ones_are_among_all_who_may_be_there() -> None:
    async with House(most=PLACES) as house:
        await house.come("a", "b", "c", "d")
        assert house.served == ["a", "b"]
        assert house.refused == ["c", "d"]


async def test_a_place_for_which_somebody_is_on_his_way_is_promised_to_nobody_else() -> None:
    async with House() as house:
        await house.come(*"abcdef")
        assert house.served == ["a", "b"]
        await house.end("a")
        house.room.check()
        with pytest.raises(Overloaded):
            house.room.check()
        await house.come("g")
        assert house.served == ["b", "g"]


async def test_places_that_are_only_promised_do_not_make_it_crowded_for_longer() -> None:
    async with House() as house:
        await house.come(*"abcdef")
        await house.end("a")
        house.clock.advance(0.9 * CROWDED_SECONDS)
        house.room.check()
        with pytest.raises(Overloaded):
            house.room.check()
        assert house.limit.is_crowded
        house.clock.advance(0.2 * CROWDED_SECONDS)
        assert not house.limit.is_crowded


async def test_who_was_let_in_and_does_not_come_keeps_his_place_from_others_for_a_moment() -> None:
    async with House() as house:
        await house.come(*"abcdef")
        await house.end("a")
        house.room.check()

        async def is_free() -> bool:
            try:
                house.room.check()
            except Overloaded:
                return False
            return True

        assert not await is_free()
        await until(is_free)


async def test_the_place_of_who_was_turned_back_on_his_way_is_free_at_once() -> None:
    async with House() as house:
        await house.come(*"abcdef")
        await house.end("a")
        house.room.check()
        house.room.turn_back()
        house.room.check()


async def test_who_takes_too_long_makes_room_for_who_waits() -> None:
    async with House() as house:
        await house.come("a", "b", "c")
        house.clock.advance(GIVEN_UP * SECONDS_MAX)
        await served(house, "c")


async def test_who_gives_up_waiting_is_passed_over() -> None:
    async with House() as house:
        await house.come("a", "b")
        impatient = house.send(house.room.enter("c"))
        await house.come("d")
        house.clock.advance(GROWING_SECONDS)
        impatient.cancel()
        await house.end("a")
        assert house.served == ["b", "d"]


async def test_who_gave_up_waiting_takes_no_room_from_others() -> None:
    async with House() as house:
        await house.come("a", "b")
        impatient = [house.send(house.room.enter(name)) for name in "cde"]
        await house.settled()
        for one in impatient:
            one.cancel()
        await house.come("f")
        assert not house.refused
        await house.end("a")
        assert house.served == ["b", "f"]


async def test_who_gives_up_in_the_moment_of_his_turn_leaves_the_place() -> None:
    async with House() as house:
        await house.come("a", "b")
        unlucky = house.send(house.room.enter("c"))
        await house.come("d")
        house.clock.advance(GROWING_SECONDS)
        house.limit.leave("a")
        unlucky.cancel()
        await house.settled()
        assert house.served == ["b", "d"]


async def test_nobody_waits_for_longer_than_he_may() -> None:
    async with House(seconds_max=0.01) as house:
        await house.come("a", "b", "c")

        async def is_refused() -> bool:
            return house.refused == ["c"]

        await until(is_refused)


async def test_who_is_refused_for_another_reason_does_not_wait() -> None:
    def refuse() -> None:
        raise Overloaded("the broker is away", retry_after_seconds=60)

    async with House(refuse) as house:
        with pytest.raises(Overloaded, match="broker"):
            house.room.check()
