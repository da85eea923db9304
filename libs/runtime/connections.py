"""How long callers may stay connected over gRPC, and who else may listen where they connect."""

from dataclasses import dataclass

# A connection ends then, whatever a caller does or leaves undone with it. Calls under way have their time, and the next
# ones come over a new connection: the peer's name is looked up again, and processes that came since are found. (To end
# only idle ones costs a call now and then that comes at that moment.)
SECONDS_MAX = 60.0
# Who leaves sooner than that ends calls; connections that live shorter cost more than these.
SECONDS_MIN = 1.0
# gRPC draws each connection's time from a tenth around the one it is told.
JITTER = 1.1
# For the last connection to say that it ends, and for its caller to hear that.
PARTING_SECONDS = 0.25


@dataclass(frozen=True, slots=True)
class Connections:
    """`seconds_max` bounds the age of a connection; with `shares_port` another process may listen on the same port."""

    seconds_max: float = SECONDS_MAX
    shares_port: bool = False

    @classmethod
    def of(cls, shutdown_delay_seconds: float, *, shares_port: bool) -> "Connections":
        """Such that all have ended of themselves when a process that accepts no more has been leaving for so long.

        A server that is stopped while a call arrives answers CANCELLED, which no caller repeats (grpc/grpc#41785).
        """
        seconds = (shutdown_delay_seconds - PARTING_SECONDS) / JITTER
        return cls(min(seconds, SECONDS_MAX) if seconds >= SECONDS_MIN else SECONDS_MAX, shares_port)
