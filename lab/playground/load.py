"""A steady stream of generated orders whose rate can change, with its outcomes for each second."""

import asyncio
import secrets
from collections import Counter, deque

from dockyard.runtime import Clock
from dockyard_cli import PlatformEndpoints, http_addresses
from lab.drill.environment import INITIAL_STOCK, PARCELS_PER_DAY, generate_orders
from lab.drill.open_loop_load import ClientRetryProfile, OpenLoopLoadGenerator, count_outcomes, raise_open_file_limit
from lab.load.seed import seed_platform
from lab.load.tokens import sign_tokens

# The load stops this long after its last change, in case the user has left.
RUN_SECONDS_MAX = 120
HISTORY_SECONDS = 60
CLIENT_PROFILE = ClientRetryProfile(timeout_seconds=3)


class AdjustableLoad:
    """An open-loop load generator for the playground.

    Attributes:
        rate: The orders per second.
        seconds: The number of orders with each outcome, for each recent second, oldest first. A second's entry stays
            empty until all of its orders have a response.
    """

    def __init__(self) -> None:
        self.rate = 0
        self.seconds: deque[Counter[str]] = deque(maxlen=HISTORY_SECONDS)
        self._remaining_seconds = 0

    def set_rate(self, rate: int) -> None:
        self.rate, self._remaining_seconds = rate, RUN_SECONDS_MAX

    async def run(self, platform: PlatformEndpoints, clock: Clock) -> None:
        """Create the load test's products, and place orders until the time is up or the task is cancelled."""
        raise_open_file_limit()
        self.seconds.clear()
        addresses, run_id = http_addresses(platform), f"playground-{secrets.token_hex(6)}"
        tokens = await asyncio.to_thread(sign_tokens, platform)
        await seed_platform(
            addresses, clock, token=tokens.staff, run_id=run_id, stock=INITIAL_STOCK, parcels_per_day=PARCELS_PER_DAY
        )
        orders = generate_orders(run_id, tokens.customers)
        generator = OpenLoopLoadGenerator(addresses["order"], orders, clock, CLIENT_PROFILE)
        try:
            async with asyncio.TaskGroup() as group:
                while self._remaining_seconds:
                    self._remaining_seconds -= 1
                    group.create_task(self._run_one_second(generator))
                    await clock.sleep(1)
        finally:
            generator.close()

    async def _run_one_second(self, generator: OpenLoopLoadGenerator) -> None:
        outcomes: Counter[str] = Counter()
        self.seconds.append(outcomes)
        outcomes.update(count_outcomes(await generator.run(self.rate, 1)))
