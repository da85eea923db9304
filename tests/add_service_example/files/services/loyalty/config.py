"""The settings of the loyalty service."""

from pydantic import Field
from pydantic_settings import SettingsConfigDict

from libs.runtime.settings import ParticipantSettings


class LoyaltySettings(ParticipantSettings):
    """Read once, when the process starts."""

    model_config = SettingsConfigDict(env_prefix="DOCKYARD_LOYALTY_")

    points_max: int = Field(default=10_000, ge=1, le=10**9, description="how many points one order may earn")
