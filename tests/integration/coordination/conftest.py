"""One platform for the whole contract, whose services the tests kill as they like."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from dockyard.local.options import Options
from tests.conftest import StartPlatform
from tests.e2e.shop import Shop
from tests.integration.coordination.trial import Trial

# Payment recovers sooner than by default. A choreography must outlast several restarts on a busy machine.
SETTINGS = {
    "order": {"allow_naive": "true", "choreography_deadline_seconds": "120"},
    "payment": {"recovery_min_age_seconds": "1", "recovery_interval_seconds": "0.5"},
}


UNOBTAINABLE = {
    "sku": "unobtainable",
    "name": "Unobtainable",
    "price": {"minor_units": 100, "currency": "EUR"},
    "on_hand": 0,
}


@contextmanager
def opened(start_platform: StartPlatform) -> Iterator[Trial]:
    """A platform that sells everything but the unobtainable."""
    with start_platform(Options(provide_only=True)) as platform:
        shop = Shop(platform)
        trial = Trial(platform, shop, SETTINGS)
        trial.open()
        trial.shop.post("inventory", "/v1/products", {"products": [UNOBTAINABLE]}).raise_for_status()
        yield trial
        trial.close()
        shop.close()


@pytest.fixture(scope="package")
def trial(start_platform: StartPlatform) -> Iterator[Trial]:
    with opened(start_platform) as trial:
        yield trial
