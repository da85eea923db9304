"""The HTTP client of `steps_service`. It uses aiohttp, which needs much less CPU time than httpx."""

import json
import os

import aiohttp

from lab.benchmarks.peers.checkout_steps import STEPS_SERVICE, LocalSteps


class RemoteSteps:
    """The steps of the checkout in another process."""

    def __init__(self, url: str) -> None:
        self._url = url
        self._session: aiohttp.ClientSession | None = None

    async def run(self, step: str, number: int) -> bool:
        """Request a step for an order, once. Return False if the step rejects the order."""
        if self._session is None:  # A session needs the running event loop.
            self._session = aiohttp.ClientSession(raise_for_status=True)

        async with self._session.post(self._url, json={"step": step, "number": number}) as response:
            return bool(json.loads(await response.read()))


def create_steps() -> LocalSteps | RemoteSteps:
    """Return the steps of the service that the environment names, or else those of this process."""
    url = os.environ.get(STEPS_SERVICE)
    return RemoteSteps(url) if url else LocalSteps()
