"""The entry point of `dockyard` and `python -m dockyard_cli`, which pip installs even without the extra `cli`."""

import json
import sys

from dockyard.extras import MissingExtraError, explain_missing_extra
from dockyard_cli.errors import EXIT_ENVIRONMENT


def main() -> None:
    """Run the command line, or name the extra that it needs."""
    try:
        with explain_missing_extra("cli"):
            from dockyard_cli.cli import main as run_command  # noqa: PLC0415  (it needs the extra)

            run_command()
    except MissingExtraError as error:
        message = str(error)
        if "--json" in sys.argv:
            message = json.dumps({"error": {"code": "environment", "detail": message}})

        sys.stderr.write(f"{message}\n")
        sys.exit(EXIT_ENVIRONMENT)


if __name__ == "__main__":
    main()
