"""Invariants over the databases of several services, and the audit that checks them.

An invariant is an async generator that queries the databases and yields what is wrong:

    @invariant
    async def confirmed_trips_have_a_room(db: Databases) -> AsyncIterator[Violation]:
        confirmed = await db["trips"].scalars(select(TripView.id).where(TripView.status == "confirmed"))
        booked = await db["hotels"].scalars(text("SELECT trip_id FROM bookings"))
        for trip_id in set(confirmed) - set(booked):
            yield Violation(trip_id, "confirmed, but no room is booked")

Name its module in `dockyard.toml` (`invariants = "MODULE"`), and `dockyard audit` checks it. A test calls `audit`.

Services are legitimately inconsistent while work is in flight, so the audit first waits until no saga is running, no
hold or prepared transaction is open, and all messages and projections are up to date. An invariant needs no code for
that, but it can yield `InFlight` to make the audit wait for other work too. A waiting saga is settled
until its deadline, so an invariant must accept the state in which it waits.

The built-in invariants report sagas, holds and prepared transactions that are stuck as violations. They report parked
sagas, stopped projections, quarantined event streams, dead letters and forced operator actions as warnings.
"""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
