"""`python -IS ready.py PORT`: exit code 0 when the service there is ready, for platforms without HTTP probes.

It runs every few seconds in each container, so it imports next to nothing.
"""

import sys
from http.client import HTTPConnection, HTTPException

TIMEOUT_SECONDS = 4.0


def main(port: str) -> int:
    connection = HTTPConnection("127.0.0.1", int(port), timeout=TIMEOUT_SECONDS)
    try:
        connection.request("GET", "/readyz")
        response = connection.getresponse()
        sys.stdout.write(response.read().decode())
        return int(response.status != 200)
    except (OSError, HTTPException) as error:
        sys.stdout.write(f"no answer: {error}")
        return 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
