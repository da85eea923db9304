"""A script that cancels the consumer of `examples/plain/outbox.py` after 1, 2, 3 ... turns of the event loop."""

import asyncio

from outbox import consume, shipping_db


async def is_cancellation_ignored(turns: int) -> bool:
    async with asyncio.TaskGroup() as group:
        consumer = group.create_task(consume(shipping_db, "shipping", {}))
        for _ in range(turns):
            await asyncio.sleep(0)

        consumer.cancel()
        _, running = await asyncio.wait([consumer], timeout=10)
        consumer.cancel()

    return bool(running)


async def main() -> None:
    for turns in range(1, 50):
        if await is_cancellation_ignored(turns):
            print(f"The consumer ignored a cancellation after {turns} turns.", flush=True)
            return

    print("The consumer stopped each time.", flush=True)


asyncio.run(main())
