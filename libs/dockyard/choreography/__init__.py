"""Choreographed sagas, in which services react to each other's events and no coordinator sends commands.

Each service declares its part as rules. A rule runs one of the service's actions, or that action's compensation, and
publishes the event that triggers the next service:

```python
service.choreography(
    [
        ActionRule(
            TRIPS,
            TripRequested,
            RESERVE_ROOM,
            request=lambda trip: RoomRequest(hotel_id=trip.hotel_id),
            on_success=Publish(BOOKINGS, RoomReserved, lambda tx, trip, room: RoomReserved(price=room.price)),
            on_rejection=Publish(BOOKINGS, RoomRejected, lambda tx, trip, error: RoomRejected(code=error.code)),
        ),
        CompensationRule(BOOKINGS, SeatRejected, RESERVE_ROOM),
    ]
)
```

The event's key is the transaction id. The handlers are the ones that `Service.action` declares for orchestrated sagas,
with the same guarantees: a duplicate has no effect, and a compensation that arrives before its action wins. The action,
the record that the event was consumed and the published event commit together. For an external action, the event is
published by the transaction that records the outside system's response.

A rule accepts an event only from a service that may publish its type, so a topic with several publishers must list the
types of each. A rule ignores an event if a saga or the service's own API has run its action for that transaction id.

No service sees the whole flow, so check it in a test with `validate_rules`. The
service that starts the saga follows it with a `ChoreographyTracker`, which aborts it if it does not end in time.

For a reaction that needs no compensation, `Service.subscribe` is enough.
"""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
