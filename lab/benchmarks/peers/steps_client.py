"""The HTTP client of the second service. It uses aiohttp, which needs less CPU time than httpx.

Import it only in the environment of Restate and DBOS, because Dockyard's environment does not have aiohttp.
"""

import json
import os

import aiohttp

from lab.benchmarks.peers.checkout_steps import STEPS_SERVICE


class RemoteSteps:
    """The steps of the checkout in the service that the environment names."""

    def __init__(self) -> None:
        self._url = os.environ[STEPS_SERVICE]
        self._session: aiohttp.ClientSession | None = None

    async def run(self, step: str, number: int) -> bool:
        """Request a step for an order, once. Return False if the step rejects the order."""
        if self._session is None:  # A session needs the running event loop.
            self._session = aiohttp.ClientSession(raise_for_status=True)

        async with self._session.post(self._url, json={"step": step, "number": number}) as response:
            return bool(json.loads(await response.read()))
