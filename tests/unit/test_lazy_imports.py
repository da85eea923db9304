"""Libraries that a service loads only when it uses them."""

import subprocess
import sys

LAZY_LIBRARIES = {"aiohttp", "alembic", "httpx", "pygments", "rich"}
SCRIPT = """
import sys

from dockyard import Service
from dockyard.resilience.failure_classification import as_failure, is_http_status_error

Service("hotels")
assert as_failure(ValueError()) is None and not is_http_status_error(ValueError())
print(*sys.modules)
"""


def test_declaring_a_service_loads_no_optional_library() -> None:
    output = subprocess.check_output([sys.executable, "-c", SCRIPT], text=True)
    assert not LAZY_LIBRARIES.intersection(output.split())
