"""The order service's settings, its `Service` and the repository of orders."""

from pathlib import Path

from pydantic import Field

from dockyard import Service, ServiceSettings
from order.domain import MAX_QUANTITY, Order
from order.models import Base
from shop.coordination_modes import DEVELOPMENT_MODES, PRODUCTION_MODES, CoordinationMode
from shop.envelope_encryption import KEY_PATTERN
from shop.request_limits import APP_OPTIONS, JSON_LIMITS

CHOREOGRAPHY_DEADLINE_SECONDS = 30.0


class OrderSettings(ServiceSettings):
    """The order service's settings, read from `DOCKYARD_ORDER_*` environment variables at startup."""

    card_public_key: str = Field(
        pattern=f"^{KEY_PATTERN}$",
        description="Public key that encrypts card tokens. `dockyard card-keys` generates a key pair.",
    )
    max_orders_in_flight: int = Field(
        default=256,
        ge=1,
        le=100_000,
        description="Maximum number of orders that are queued for admission, or admitted and not yet decided.",
    )
    order_latency_target_seconds: float = Field(
        default=2.5,
        gt=0,
        le=300,
        description="Latency target of an order. Above 80% of it, the concurrency limit shrinks. Also limits the wait"
        " for admission.",
    )
    rate_limit_orders_per_10s: int = Field(
        default=100,
        ge=1,
        le=100_000,
        description="Rate limit: orders per customer in ten seconds.",
    )
    max_unfinished_orders: int = Field(
        default=5,
        ge=1,
        le=100_000,
        description="Maximum number of a customer's orders that are pending, wait for 3-D Secure or are being"
        " cancelled.",
    )
    max_failed_orders_per_hour: int = Field(
        default=10,
        ge=1,
        le=100_000,
        description="Maximum number of a customer's orders that are declined, abandoned or cancelled in one hour."
        " If such an order has waited for 3-D Secure, it counts for 24 hours.",
    )
    max_waiting_quantity: int = Field(
        default=10,
        ge=1,
        le=MAX_QUANTITY,
        description="Maximum quantity of a product that an order may hold while it waits for 3-D Secure. A larger order"
        " is rejected if its card needs a confirmation.",
    )
    choreography_deadline_seconds: float = Field(
        default=CHOREOGRAPHY_DEADLINE_SECONDS,
        gt=0,
        le=86_400,
        description="How long a choreographed checkout may make no progress before it is compensated. If the"
        " compensation stalls for ten times as long, the order is parked.",
    )
    read_your_writes_timeout_seconds: float = Field(
        default=1,
        gt=0,
        le=60,
        description="How long a read waits for the read model to include the client's own write.",
    )
    watch_seconds: float = Field(
        default=60,
        gt=0,
        le=60,
        description="How long a stream of an order's events stays open. The client then resumes, and its token is"
        " checked again.",
    )
    max_watches: int = Field(
        default=200,
        ge=1,
        le=10_000,
        description="Maximum number of open streams of order events per replica.",
    )
    max_watches_per_caller: int = Field(
        default=10,
        ge=1,
        le=10_000,
        description="Maximum number of open streams of order events per user and replica.",
    )
    coordination_modes: frozenset[CoordinationMode] | None = Field(
        default=None,
        min_length=1,
        description="The modes that new orders may use, separated by commas. Stored orders keep their mode. If unset,"
        " only `orchestrated` is allowed. With `AUTH_DEVELOPMENT_KEY`, the default is every mode"
        " but `naive`.",
    )

    @property
    def allowed_modes(self) -> frozenset[CoordinationMode]:
        """The modes that new orders may use."""
        default = DEVELOPMENT_MODES if self.auth_development_key else PRODUCTION_MODES
        return self.coordination_modes or default


service = Service(
    "order",
    settings=OrderSettings,
    metadata=Base.metadata,
    migrations=Path(__file__).parent / "migrations",
    description="Place, track and cancel orders.",
    app_options=APP_OPTIONS,
    json_limits=JSON_LIMITS,
)
orders = service.repository(Order)
