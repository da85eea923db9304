"""The settings of the shipping service."""

from pydantic import Field
from pydantic_settings import SettingsConfigDict

from dockyard.runtime.settings import ServiceSettings


class ShippingSettings(ServiceSettings):
    """Settings of the shipping service, read from the environment at startup."""

    model_config = SettingsConfigDict(env_prefix="DOCKYARD_SHIPPING_")

    booking_window_days: int = Field(
        default=7, ge=1, le=60, description="Number of days, starting tomorrow, for which a shipment can be booked."
    )
