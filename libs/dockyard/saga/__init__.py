"""Transactions across services: sagas, try-confirm-cancel (TCC) and two-phase commit.

A complete service with a saga of local steps. It needs only PostgreSQL:

```python
service = Service("trips")
booking = Saga("book-trip", input=TripRequest)

@booking.local()
async def reserve(tx: Transaction, run: SagaRun[TripRequest]) -> Reservation: ...

@reserve.compensate
async def release(tx: Transaction, run: SagaRun[TripRequest], reservation: Reservation) -> None: ...

@booking.pivot
async def confirm(tx: Transaction, run: SagaRun[TripRequest]) -> None:
    if run[reserve].price > run.input.budget:
        raise RejectedError("the trip is too expensive", code="over-budget")

sagas = service.coordinator(booking)

@service.app.post("/trips", dependencies=[Security(authenticate)])
async def book_trip(request: TripRequest) -> str:
    async with service.transaction() as tx:
        trip_id = tx.new_id("trip")
        sagas.start(tx, booking, trip_id, request)
    return (await sagas.wait(trip_id, timeout_seconds=5)).state
```

There are three kinds of step:

* `Saga.step` calls another service's `Action`. It takes effect at most once.
* `Saga.local` runs in the coordinator's own database. It takes effect at most once.
* `Saga.external` calls any other system. It runs at least once, so it must be idempotent.

`booking.as_tcc()` and `booking.as_two_phase()` run the same declaration under the other two protocols.

Guarantees:

* A started saga ends as completed or compensated, or is parked with a reason, despite crashes. If its replica fails,
  another one takes it over, and the old one can no longer write its log.
* The log is durable at the start, at the pivot, at the decision to compensate and at the end. Step results are logged
  lazily: after a crash the steps are sent again, and their idempotency records return the same results.
* Either the pivot commits or an abort does, never both.

Operators inspect and repair sagas with ``dockyard tx``, or at ``/v1/transactions`` on the admin port. See
docs/coordination.md.
"""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
