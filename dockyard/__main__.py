"""Entry point for `python -m dockyard`."""

from dockyard.cli import main

main()
