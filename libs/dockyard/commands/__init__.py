"""Commands: a service's own writes, which take effect once for each `Idempotency-Key` of a client.

Declare one with `Service.command`, and call it from a route. See `CommandHandler`.
"""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
