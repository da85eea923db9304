"""Libraries that a service loads only when it uses them."""

import subprocess
import sys

LAZY_LIBRARIES = {"alembic"}
SCRIPT = """
import sys

from dockyard import Service

Service("hotels")
print(*sys.modules)
"""


def test_declaring_a_service_loads_no_optional_library() -> None:
    output = subprocess.check_output([sys.executable, "-c", SCRIPT], text=True)
    assert not LAZY_LIBRARIES.intersection(output.split())
