"""How long callers may stay connected over gRPC, and who else may listen where they connect."""

from dataclasses import dataclass

# A connection ends then, whatever a caller does or leaves undone with it. Calls under way have their time, and the next
# ones come over a new connection: the peer's name is looked up again, and processes that came since are found. (To end
# only idle ones costs a call now and then that comes at that moment.)
CONNECTION_AGE_SECONDS_MAX = 60.0
# Who leaves sooner than that ends calls; connections that live shorter cost more than these.
CONNECTION_AGE_SECONDS_MIN = 1.0
# gRPC draws each connection's time from a tenth around the one it is told.
JITTER_FACTOR = 1.1
# For the last connection to say that it ends, and for its caller to hear that.
GOAWAY_MARGIN_SECONDS = 0.25


@dataclass(frozen=True, slots=True)
class GrpcConnectionOptions:
    """`seconds_max` bounds the age of a connection; with `reuse_port` another process may listen on the same port."""

    max_age_seconds: float = CONNECTION_AGE_SECONDS_MAX
    reuse_port: bool = False

    @classmethod
    def from_shutdown_delay(cls, shutdown_delay_seconds: float, *, reuse_port: bool) -> "GrpcConnectionOptions":
        """Such that all have ended of themselves when a process that accepts no more has been leaving for so long.

        A server that is stopped while a call arrives answers CANCELLED, which no caller repeats (grpc/grpc#41785).
        """
        seconds = (shutdown_delay_seconds - GOAWAY_MARGIN_SECONDS) / JITTER_FACTOR
        return cls(
            min(seconds, CONNECTION_AGE_SECONDS_MAX)
            if seconds >= CONNECTION_AGE_SECONDS_MIN
            else CONNECTION_AGE_SECONDS_MAX,
            reuse_port,
        )
