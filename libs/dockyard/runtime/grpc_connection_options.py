"""Connection options of a gRPC server: the maximum connection age, port sharing and the memory budget."""

from dataclasses import dataclass

from dockyard.runtime.memory_budget import DEFAULT_REQUEST_MEMORY_MIB, MIB

# The server closes every connection at this age. Calls in flight can finish, and later calls use a new connection, so
# the client resolves the name again and finds new replicas. Closing only idle connections would sometimes fail a call
# that arrives at that moment.
CONNECTION_AGE_SECONDS_MAX = 60.0
# Below this age, reconnecting costs more than the calls that a quick shutdown cancels.
CONNECTION_AGE_SECONDS_MIN = 1.0
# gRPC varies each connection's maximum age randomly by up to 10%.
JITTER_FACTOR = 1.1
# Time for the last connection's GOAWAY frame to reach its client.
GOAWAY_MARGIN_SECONDS = 0.25


@dataclass(frozen=True, slots=True)
class GrpcServerConnectionOptions:
    """The connection options of a gRPC server.

    Attributes:
        max_age_seconds: The age at which the server gracefully closes a connection.
        reuse_port: If true, another process may listen on the same port (`SO_REUSEPORT`).
        breakpoint_seconds: Added to the time that a ping or a call on an old connection may take.
        memory_bytes: The memory that the calls of all users may hold together.
    """

    max_age_seconds: float = CONNECTION_AGE_SECONDS_MAX
    reuse_port: bool = False
    breakpoint_seconds: float = 0.0
    memory_bytes: int = DEFAULT_REQUEST_MEMORY_MIB * MIB

    @classmethod
    def from_shutdown_delay(cls, shutdown_delay_seconds: float, *, reuse_port: bool) -> "GrpcServerConnectionOptions":
        """Choose a maximum connection age at which all gRPC connections close within the shutdown delay.

        A server that stops while a call arrives returns CANCELLED, which clients do not retry (grpc/grpc#41785). If the
        delay is too short for the minimum age, the default age is used.
        """
        seconds = (shutdown_delay_seconds - GOAWAY_MARGIN_SECONDS) / JITTER_FACTOR
        return cls(
            min(seconds, CONNECTION_AGE_SECONDS_MAX)
            if seconds >= CONNECTION_AGE_SECONDS_MIN
            else CONNECTION_AGE_SECONDS_MAX,
            reuse_port,
        )
