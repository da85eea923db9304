"""The second service of Restate and DBOS for the lean steps: one statement for each request, and no web framework."""

import os

from lab.benchmarks.peers.checkout_steps import CRASH_AFTER_COMMIT, LocalSteps, asgi_app, crash

steps = LocalSteps()
should_crash = bool(os.environ.get(CRASH_AFTER_COMMIT))


async def run_step(step: str, number: int) -> bool:
    is_accepted = await steps.run(step, number)
    if should_crash:
        crash()
    return is_accepted


app = asgi_app(run_step)
