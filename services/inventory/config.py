"""The settings of the inventory service."""

from pydantic_settings import SettingsConfigDict

from dockyard.runtime.settings import ServiceSettings


class InventorySettings(ServiceSettings):
    """Settings of the inventory service, read from the environment at startup."""

    model_config = SettingsConfigDict(env_prefix="DOCKYARD_INVENTORY_")
