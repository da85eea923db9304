"""Tools for a service's own code: time and ids, batching, encryption, request deadlines and failpoints.

- `Clock`, `SystemClock`, `IdGenerator`: time and time-sortable ids. Handlers use `tx.now` and `tx.new_id`.
- `Batcher`: combines concurrent calls into one, for example into one query.
- `EnvelopeEncryptor`, `EnvelopeDecryptor`: encrypt a field so that only the one service that needs it can read it.
- `current_request`: the deadline and `Priority` of the request that is being handled. The framework's clients pass both
  on to other services.
- `failpoint`: a named place at which a test can kill the process. `declare_failpoints` registers its name.
"""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
