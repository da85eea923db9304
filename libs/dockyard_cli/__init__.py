"""The `dockyard` command, and its Python API for plugins.

A file named `dockyard.toml`, in the current directory or above it, describes a system. A service needs only its name,
which is also its package, and the services that it calls:

    invariants = "invariants"       # Optional: a module of `dockyard.audit` invariants.

    [services.trips]
    peers = ["hotels", "flights"]   # Both sides get each other's address.
    [services.hotels]
    [services.flights]

`System` lists all keys. `dockyard up` then starts PostgreSQL, Redis and the services. A test does the same with the
fixtures of `dockyard.testing`.

A `Plugin` adds a system's own commands, sample data and secrets. Its commands are ordinary Typer commands, which can
use the options (`HomeOption`, `JsonOption`), clients (`find_platform`, `request_json`) and output (`print_result`,
`ResponsiveTable`) of the built-in ones.
"""

import lazy_loader

from dockyard.extras import explain_missing_extra

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
__getattr__ = explain_missing_extra("cli")(__getattr__)
