"""The settings of the simulated payment provider."""

from pydantic import Field
from pydantic_settings import SettingsConfigDict

from dockyard.runtime.settings import ServiceSettings


class PspSettings(ServiceSettings):
    """Settings of the simulated payment provider, read from the environment at startup."""

    model_config = SettingsConfigDict(env_prefix="DOCKYARD_PSP_")

    slow_card_delay_seconds: float = Field(
        default=1.5, ge=0, le=60, description="Response delay of the test card `tok_slow`."
    )
