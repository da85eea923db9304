"""The simulated payment provider and its settings."""

from pathlib import Path

from pydantic import Field

from dockyard import Service, ServiceSettings
from psp.models import Base

MIGRATIONS = Path(__file__).parent / "migrations"


class PspSettings(ServiceSettings):
    api_key: str = Field(
        pattern="^[!-~]{32,}$",
        repr=False,
        description="The key that clients must send in the header `X-API-Key`. At least 32 characters.",
    )
    slow_card_delay_seconds: float = Field(
        default=1.5, ge=0, le=60, description="Response delay of the test card `tok_slow`."
    )


service = Service(
    "psp",
    settings=PspSettings,
    metadata=Base.metadata,
    migrations=MIGRATIONS,
    description="A simulated payment provider that fails on demand.",
)
