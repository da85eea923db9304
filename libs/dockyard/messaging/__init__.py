"""Reliable events between services: transactional outbox, idempotent consumers (inbox) and dead letters.

Declare a topic in a module that both services import:

```python
TRIPS = Topic("trips", events=[TripConfirmed], publishers=["trips"], subscribers=["hotels"])
```

The publisher writes the event in the same transaction as the change that it describes:

```python
service.publishes(TRIPS)

async with service.transaction() as tx:
    tx.publish(TRIPS, TripConfirmed(trip_id=trip_id), key=trip_id)
```

The subscriber stores the event in a queue in its own database. The handler's transaction deletes it from there:

```python
@service.subscribe(TRIPS, TripConfirmed)
async def guarantee_booking(tx: Transaction, event: TripConfirmed) -> None:
    booking = await tx.session.get_one(Booking, event.trip_id)
    booking.is_guaranteed = True
```

Guarantees:

* A committed event takes effect once in each subscriber, despite crashes, duplicates and any number of replicas.
* Events with the same publisher, topic and key arrive in commit order, provided that each publishing transaction
  updates or locks a row of that key. There is no order between different keys, topics or publishers.
* The handlers of one key never overlap. Those of different keys run concurrently, on all replicas. So a handler
  that checks and then writes needs a lock or a constraint.
* Redis is only the transport. If it loses data, the publisher's outbox sends the events again.
* If a handler raises, its event is retried with backoff and blocks only later events with the same key.
  `UnavailableError` and `InDoubtError` are retried without limit. After five other errors the event becomes a dead
  letter, which an operator retries or skips with ``dockyard dead-letters`` or at ``/v1/messages`` on the admin port.
* The handler continues the trace of the transaction that published the event.

A handler that calls an outside system is declared with `Service.subscribe_external`, and runs at least once.

A service that uses a topic needs the settings ``redis_url`` and ``redis_namespace``. ``dockyard up`` sets both.
"""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
