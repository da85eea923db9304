"""The deadline and the priority of the request that is being handled.

`current_request` returns both, and the framework's clients pass them on to other services:

```python
async with asyncio.timeout(min(5, current_request().remaining_seconds)):
    await search_hotels()
```

For the time and for ids, a handler uses `tx.now` and `tx.new_id`, and other code `service.context`.
"""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
