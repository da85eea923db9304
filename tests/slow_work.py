"""Work that takes real time, for the tests in which a handler's slowness is the subject."""

import asyncio


async def work_for(seconds: float) -> None:
    """Take `seconds`, as a slow handler does. A test that waits for something uses `tests.waiting` instead."""
    await asyncio.sleep(seconds)
