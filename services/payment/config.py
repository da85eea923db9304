"""The settings of the payment service."""

from pydantic import Field
from pydantic_settings import SettingsConfigDict

from dockyard.runtime.envelope_encryption import KEY_PATTERN
from dockyard.runtime.settings import ServiceSettings


class PaymentSettings(ServiceSettings):
    """Settings of the payment service, read from the environment at startup."""

    model_config = SettingsConfigDict(env_prefix="DOCKYARD_PAYMENT_")

    card_private_keys: str = Field(
        pattern=f"^{KEY_PATTERN}(,{KEY_PATTERN})*$",
        repr=False,
        description="Comma-separated private keys that decrypt card tokens. List several to rotate keys.",
    )
    psp_timeout_seconds: float = Field(
        default=3.0,
        gt=0,
        le=60,
        description="Timeout of one call to the payment provider. After it, the charge is in doubt.",
    )
    psp_calls_in_flight_max: int = Field(
        default=256, ge=1, le=1000, description="Maximum number of concurrent calls to the payment provider."
    )
    recovery_min_age_seconds: float = Field(
        default=10.0,
        ge=1,
        le=3600,
        description="Age at which an unfinished payment, left by a crashed process, is resumed.",
    )
    recovery_interval_seconds: float = Field(
        default=5.0, gt=0, le=600, description="Interval between checks for unfinished payments."
    )
