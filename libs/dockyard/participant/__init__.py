"""Actions, through which a service takes part in sagas, try-confirm-cancel (TCC) and two-phase commit.

An `Action` is the contract that a coordinator and a participant share. The participant implements it with one function
per phase:

```python
RESERVE_ROOM = Action("hotels", "reserve-room", request=RoomRequest, result=Reservation)

@service.action(RESERVE_ROOM)
async def reserve(tx: Transaction, request: RoomRequest) -> Reservation:
    hotel = await tx.session.get_one(Hotel, request.hotel_id, with_for_update=True)
    if hotel.free_rooms < request.rooms:
        raise RejectedError("the hotel is full", code="no-rooms")
    hotel.free_rooms -= request.rooms
    return Reservation(hotel_id=hotel.id, rooms=request.rooms)

@reserve.compensate
async def release(tx: Transaction, reservation: Reservation) -> None:
    hotel = await tx.session.get_one(Hotel, reservation.hotel_id, with_for_update=True)
    hotel.free_rooms += reservation.rooms
```

That is enough for sagas and for two-phase commit. For TCC, add `@reserve.try_`, `@reserve.confirm` and
`@reserve.cancel`. Put everything that the later phases need into the result, since they do not get the request.

The framework guarantees the following:

- Each phase takes effect at most once per distributed transaction and step. A duplicate gets the stored result or
  rejection.
- A compensation runs only if its action took effect. If it arrives first, the late action is rejected.
- A handler that raises leaves no writes and no events.
- When a hold or a prepared transaction times out, the service asks its coordinator for the outcome. It never decides
  alone. The coordinator must be among the service's peers.
- Each invocation has its own task, context variables, session and transaction, and a timeout. One that fails or hangs
  does not fail the others.

Invocations run concurrently. One that would overwrite another's change runs again, unless it locks the row first, as
above. `Transaction.session` has the limits of that check. A handler must have no effect outside its transaction. For a
hot row, see `group_commit` in `Service.action`. In two-phase commit each step has its own prepared transaction, so two
steps of one distributed transaction must not lock the same row.

An action that must call an outside system is declared with `Service.external_action`. See `ExternalActionHandler`.
"""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
