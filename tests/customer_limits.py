"""The default limits of the order service, which `tests.conftest` lifts for the test session."""

from typing import Any

from lab.load.order_generator import LIFTED_ORDER_LIMITS
from order.service import OrderSettings

DEFAULT_ORDER_LIMITS: dict[str, Any] = {
    name: OrderSettings.model_fields[name].default for name in (*LIFTED_ORDER_LIMITS, "rate_limit_per_10s")
}
