"""The cart service and its settings."""

from pathlib import Path
from typing import Annotated, Literal

from pydantic import Field
from pydantic_settings import ForceDecode

from cart.models import Base
from dockyard import Service, ServiceSettings
from shop.request_limits import APP_OPTIONS, JSON_LIMITS

# A host name, an IPv4 address or an IPv6 address.
HOST_PATTERN = r"^([\w.-]+|([0-9A-Fa-f]*:){2}[0-9A-Fa-f:.]*)$"


class CartSettings(ServiceSettings):
    rate_limit_edits_per_10s: int = Field(
        default=200,
        ge=1,
        le=100_000,
        description="Rate limit: requests with edits per customer in ten seconds.",
    )
    max_carts_per_customer: int = Field(
        default=100,
        ge=1,
        le=100_000,
        description="Maximum number of a customer's carts that are neither ordered nor expired.",
    )
    cart_retention_days: float = Field(
        default=30,
        gt=0,
        le=365,
        description="How long a cart keeps its items after its last edit. Its version"
        " vector, which records the edits that the cart has seen, is kept twelve times as long.",
    )
    merge: Literal["crdt", "last-write-wins"] = Field(
        default="crdt",
        description="How concurrent edits are merged. `last-write-wins` loses items, for comparisons.",
    )
    cassandra_hosts: list[Annotated[str, Field(pattern=HOST_PATTERN)]] = Field(
        default=[],
        description="Comma-separated Cassandra nodes to connect to first, without ports. If empty, carts are"
        " stored in PostgreSQL.",
    )
    cassandra_port: int = Field(
        default=9042, ge=1, le=65535, description="The CQL port of the Cassandra nodes."
    )
    cassandra_pinned: bool = Field(
        default=False,
        description="Send requests only to `CASSANDRA_HOSTS`, and not to the other nodes of the cluster.",
    )
    cassandra_username: Annotated[str, ForceDecode] = Field(
        default="", description="The Cassandra role. If empty, no credentials are sent."
    )
    cassandra_password: Annotated[str, ForceDecode] = Field(
        default="", repr=False, description="The password of the Cassandra role."
    )
    cassandra_timeout_seconds: float = Field(
        default=3.0,
        gt=0,
        le=60,
        description="Timeout of one Cassandra request, including attempts on other nodes.",
    )


service = Service(
    "cart",
    settings=CartSettings,
    metadata=Base.metadata,
    migrations=Path(__file__).parent / "migrations",
    description="Shopping carts that several devices edit, also offline.",
    app_options=APP_OPTIONS,
    json_limits=JSON_LIMITS,
)
