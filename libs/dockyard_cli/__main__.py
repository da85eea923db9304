"""Entry point for `python -m dockyard_cli`."""

from dockyard_cli.cli import main

main()
