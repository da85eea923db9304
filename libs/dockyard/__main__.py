"""The entry point of a service process: `python -m dockyard PACKAGE [migrate | revision MESSAGE]`."""

import gc
import sys
from importlib.util import find_spec

# Imports create many objects and almost no garbage. The service sets its own thresholds once it is ready.
STARTUP_GC_THRESHOLD = 1_000_000


def main() -> int:
    """Run or migrate the service that the module `PACKAGE.main` declares, and return the exit code."""
    package = sys.argv[1] if len(sys.argv) > 1 else ""
    if not package.isidentifier() or find_spec(package) is None or find_spec(f"{package}.main") is None:
        sys.stderr.write("usage: python -m dockyard PACKAGE [migrate | revision MESSAGE] (it runs PACKAGE.main)\n")
        return 2
    gc.set_threshold(STARTUP_GC_THRESHOLD)
    from dockyard.service import serve  # noqa: PLC0415  (the threshold must be set first)

    return serve.main(serve.load_definition(package), sys.argv[2:])


if __name__ == "__main__":
    sys.exit(main())
