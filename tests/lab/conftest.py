"""The platform that the lab's tests share."""

from tests.support.shared_platform import collector, platform, shop

__all__ = ["collector", "platform", "shop"]  # Fixtures.
