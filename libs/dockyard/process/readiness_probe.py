"""A command-line readiness probe for container platforms that have no HTTP probes.

`python -IS readiness_probe.py PORT` exits with 0 if the local service on that port is ready. It runs every few seconds
in each container, so it imports as little as possible.
"""

import sys
from http.client import HTTPConnection, HTTPException

TIMEOUT_SECONDS = 4.0


def main(port: str) -> int:
    """Request `/readyz` on a local port, print the response, and return exit code 0 if ready or 1 if not."""
    connection = HTTPConnection("127.0.0.1", int(port), timeout=TIMEOUT_SECONDS)
    try:
        connection.request("GET", "/readyz")
        response = connection.getresponse()
        sys.stdout.write(response.read().decode())
        return 0 if response.status == 200 else 1
    except (OSError, HTTPException) as error:
        sys.stdout.write(f"no response from /readyz: {error}")
        return 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
