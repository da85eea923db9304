"""A client that runs one saga of the example to its end."""

import secrets

import httpx

from tests.support.waiting import eventually


def run_to_end(client: httpx.Client, path: str, body: object) -> str:
    """Repeat a request with one idempotency key until its saga has ended, and return the saga's state."""
    headers = {"Idempotency-Key": secrets.token_hex(16)}

    def read_final_state() -> str:
        response = client.post(path, json=body, headers=headers).raise_for_status()
        state: str = response.json()["state"]
        assert state in {"completed", "compensated"}, f"the saga is still {state}"
        return state

    return eventually(read_final_state)
