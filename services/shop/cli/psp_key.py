"""The API key with which the payment service calls the simulated payment provider."""

import secrets


def generate_psp_key() -> dict[str, dict[str, str]]:
    """Generate the payment provider's API key, by service and setting."""
    key = secrets.token_urlsafe(32)
    return {"psp": {"api_key": key}, "payment": {"psp_api_key": key}}
