"""The settings of the loyalty service."""

from pydantic import Field
from pydantic_settings import SettingsConfigDict

from dockyard.runtime.settings import ServiceSettings


class LoyaltySettings(ServiceSettings):
    """Settings of the loyalty service, read from the environment at startup."""

    model_config = SettingsConfigDict(env_prefix="DOCKYARD_LOYALTY_")

    points_max: int = Field(default=10_000, ge=1, le=10**9, description="Maximum number of points for one order.")
