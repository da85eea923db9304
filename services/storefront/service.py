"""The storefront and its settings."""

from typing import Annotated, Self

from pydantic import Field, model_validator
from pydantic_settings import ForceDecode

from dockyard import Service, ServiceSettings
from shop.request_limits import APP_OPTIONS


class StorefrontSettings(ServiceSettings):
    client_id: Annotated[str, ForceDecode] = Field(
        default="storefront",
        min_length=1,
        description="The client at the provider in `AUTH_ISSUER` through which customers sign in.",
    )
    staff_client_id: Annotated[str, ForceDecode] = Field(
        default="storefront-staff",
        min_length=1,
        description="The client through which staff sign in. It needs only `staff:dispatch` and `staff:reports`.",
    )
    read_timeout_seconds: float = Field(
        default=3,
        gt=0,
        le=60,
        description="How long a page waits for a service, and a repeated form for the request before it.",
    )
    sample_tokens: dict[str, str] = Field(
        default={},
        repr=False,
        description="For development only: a JSON object with a token for each sample user. Any visitor can choose one."
        " The storefront refuses to start with both this and `AUTH_ISSUER`.",
    )

    @model_validator(mode="after")
    def _refuse_sample_users_in_production(self) -> Self:
        if self.sample_tokens and self.auth_issuer:
            raise ValueError("SAMPLE_TOKENS is not allowed together with AUTH_ISSUER; remove it")
        return self

    @property
    def is_development(self) -> bool:
        return not self.auth_issuer


service = Service(
    "storefront",
    settings=StorefrontSettings,
    description="The shop's web pages. They call the other services with the visitor's token.",
    app_options=APP_OPTIONS,
)
