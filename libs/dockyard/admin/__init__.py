"""The inspection and repair of distributed transactions: timelines, audit trails and operators' actions.

`Service.coordinator` serves this API for sagas and tracked choreographies, and `Coordinator.timeline` returns a
`Timeline`. To add other transactions, implement `DistributedTransactionSource`.
"""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
