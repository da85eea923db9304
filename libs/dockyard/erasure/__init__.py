"""Erasure of one person's data from a service, although its events never change.

Mark each field of an event, a message, a saga's input or a timer's request that holds personal data, and name the field
that identifies the person, the *subject*:

```python
@dataclass(frozen=True)
class TripRequested:
    traveller_id: str
    passport: Annotated[Passport | None, Personal(subject="traveller_id")]
```

The event store keeps such a value in a table next to the event, from which it can be deleted. Everything that reads the
event gets the value until it is erased, and None afterwards.

A service with marked fields declares its part of an erasure. The function overwrites the service's own copies, in its
tables and read models. A saga then calls each service:

```python
@service.erasure()
async def erase_traveller(tx: Transaction, request: ErasureRequest) -> None:
    await tx.session.execute(update(TripRow).where(TripRow.traveller_id == request.subject).values(passport=None))

forget = Saga("forget-traveller", input=ErasureRequest)
forget.step(erase_action("trips"), lambda run: run.input, pivot=True)
forget.step(erase_action("hotels"), lambda run: run.input, name="erase-in-hotels")
```

Call the services in the direction in which messages carry the data. If a service subscribes to such messages from a
later one, call it again at the end. See docs/how-to/erase-personal-data.md and ADR 29.
"""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
