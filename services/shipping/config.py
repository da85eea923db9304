"""Shipping's settings, read once at start from DOCKYARD_SHIPPING_* variables."""

from pydantic import Field

from libs.runtime.settings import ParticipantSettings


class ShippingSettings(ParticipantSettings):
    """Complete or the process does not start."""

    days_ahead: int = Field(
        default=7, ge=1, le=60, description="Number of days, starting tomorrow, for which a shipment can be booked."
    )
