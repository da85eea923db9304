"""A client that runs one saga of the example to its end."""

import secrets
from collections.abc import Callable
from contextlib import AbstractContextManager

import httpx
import pytest

from dockyard.testing.running_system import RunningSystem
from tests.support.waiting import eventually

SystemFactory = Callable[..., AbstractContextManager[RunningSystem]]

# The show and the card of a purchase, the final state of its saga, and the movements of money.
OUTCOMES = [
    pytest.param("hamlet", "tok_ok", "completed", ["charged 2500"], id="paid"),
    pytest.param("hamlet", "tok_declined", "compensated", [], id="declined"),
    pytest.param(
        "sold-out", "tok_ok", "compensated", ["charged 2500", "refunded 2500"], id="refunded"
    ),
]


def run_to_end(client: httpx.Client, path: str, body: object) -> str:
    """Repeat a request with one idempotency key until its saga has ended, and return the saga's state."""
    headers = {"Idempotency-Key": secrets.token_hex(16)}

    def read_final_state() -> str:
        response = client.post(path, json=body, headers=headers).raise_for_status()
        state: str = response.json()["state"]
        assert state in {"completed", "compensated"}, f"the saga is still {state}"
        return state

    return eventually(read_final_state)
