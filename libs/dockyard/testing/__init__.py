"""A pytest plugin that tests a saga in memory, or a whole system with real processes, databases and crashes.

Install `dockyard[testing]`. The API is blocking, so tests are plain functions. `examples/travel/tests` uses all of it.

**One saga in memory.** `simulate` runs a saga's real state machine with scripted participants and a virtual clock. It
needs no database or process:

```python
def test_unanswered_trip_is_compensated() -> None:
    run = simulate(booking, request, results={rooms: Reservation(price=12_000)})
    run.advance(timedelta(days=3))
    assert run.compensated == [rooms]
```

**The running system.** The fixture `system` is a `RunningSystem` with the services of the nearest `dockyard.toml`. It
starts once, on empty databases, and all tests share it, so let each test create its own data:

```python
def test_booking(system: RunningSystem) -> None:
    system.http("trips").post("/trips", json=request).raise_for_status()
    system.kill("hotels")
    system.audit()
```

Requests carry the token of a user without scopes. Pass `user="ada"` or `scopes=["staff"]` to `http` to change that, or
`user=None` to send no token. The report of a failed test includes what the services logged during it.
`system.advance` lets time pass for `tx.now`, timers, schedules and timeouts.

**The participant contract.** Subclass `ParticipantContract` for each action. It tests duplicates, compensations that
arrive first, and crashes before and after each commit.

**The crash sweep.** `RunningSystem.crash_everywhere` records the points at which a crash could harm a scenario. It then
repeats the scenario with a kill at each, lets the system recover, and runs the audit:

```python
def test_booking_survives_every_crash(system: RunningSystem) -> None:
    system.crash_everywhere(book_a_trip)
```

The audit is only as strict as the system's invariants. See `dockyard.audit`. To test one service without a separate
process, use `Service.running`.
"""

import lazy_loader

from dockyard.extras import explain_missing_extra

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
__getattr__ = explain_missing_extra("testing")(__getattr__)
