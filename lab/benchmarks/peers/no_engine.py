"""The checkout's steps without an engine. This shows their own cost; a crash would leave orders unfinished."""

from lab.benchmarks.peers.checkout_steps import asgi_app, checkout
from lab.benchmarks.peers.steps_client import RemoteSteps

steps = RemoteSteps()


async def place(number: int) -> str:
    return await checkout(lambda step: steps.run(step, number))


app = asgi_app(place)
