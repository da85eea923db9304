"""The settings of the inventory service."""

from pydantic_settings import SettingsConfigDict

from libs.runtime.settings import ParticipantSettings


class InventorySettings(ParticipantSettings):
    """Read once, when the process starts."""

    model_config = SettingsConfigDict(env_prefix="DOCKYARD_INVENTORY_")
