"""The fixtures of the shop's tests.

The fixture `system` comes from `dockyard.testing`. It starts all services once, on empty databases. The tests share it,
so each one creates its own customer and product.
"""

import pytest

from dockyard.testing import RunningSystem
from tests.shop.support.clients import SERVED_ZONE, Customer, Staff
from tests.shop.support.settings import SETTINGS


@pytest.fixture(autouse=True)
def _settings(monkeypatch: pytest.MonkeyPatch) -> None:
    """Set the variables that the services inherit. As an autouse fixture, this runs before `system`."""
    for name, value in SETTINGS.items():
        monkeypatch.setenv(name, str(value))


@pytest.fixture
def customer(system: RunningSystem) -> Customer:
    """Return a new customer."""
    return Customer(system)


@pytest.fixture
def staff(system: RunningSystem) -> Staff:
    """Return a new member of staff."""
    return Staff(system)


@pytest.fixture
def sku(staff: Staff) -> str:
    """Return the SKU of a new product that can be ordered: it is in stock, and a carrier can deliver it."""
    staff.add_carrier(SERVED_ZONE)
    return staff.add_product()


@pytest.fixture
def free_sku(staff: Staff) -> str:
    """Return the SKU of a new product that can be ordered, and whose price is zero."""
    staff.add_carrier(SERVED_ZONE)
    return staff.add_product(price_minor=0)
