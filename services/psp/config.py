"""The simulated card processor's settings, read once at start from DOCKYARD_PSP_* variables."""

from pydantic import Field

from libs.runtime.settings import ServiceSettings


class PspSettings(ServiceSettings):
    """Complete or the process does not start."""

    slow_seconds: float = Field(default=1.5, ge=0, le=60, description="Response delay of the test card `tok_slow`.")
