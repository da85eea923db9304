"""Entry point of every service: `python -m services NAME [migrate]`."""

import sys
from importlib import import_module
from pathlib import Path

from libs.edge import serve

SERVICE_NAMES = sorted(main.parent.name for main in Path(__file__).parent.glob("*/main.py"))


def main() -> int:
    """Run or migrate the service named on the command line, and return the exit code."""
    if len(sys.argv) < 2 or sys.argv[1] not in SERVICE_NAMES:
        sys.stderr.write(f"usage: python -m services {{{','.join(SERVICE_NAMES)}}} [migrate]\n")
        return 2
    return serve.main(import_module(f"services.{sys.argv[1]}.main").PROCESS, sys.argv[2:])


if __name__ == "__main__":
    sys.exit(main())
