"""The framework's limits on waiting for a process that may have stopped. `ServiceSettings.timeouts` loads them."""

from dataclasses import dataclass, replace
from typing import Self


@dataclass(frozen=True, kw_only=True)
class FixedTimeouts:
    """The timeouts that have no setting.

    Attributes:
        connect_seconds: For one gRPC connection attempt, including the TLS and HTTP/2 handshakes.
        client_ping_seconds: For the response to a gRPC client's keepalive ping.
        server_ping_seconds: For the response to a gRPC server's keepalive ping.
        first_message_seconds: For a gRPC call to send its first message.
        connection_grace_seconds: For calls in flight when their gRPC connection reaches its maximum age. It exceeds
            any call's timeout.
        command_batch_seconds: The upper limit for a call with a batch of commands. Only a command that is reported as
            pending is awaited until its own deadline.
        queue_seconds: For a handler's invocation, or its repeat after a conflict, to begin.
        abort_seconds: For aborting a saga whose hold has expired. It is less than a participant waits for the
            response, so that one slow abort does not withhold the other outcomes.
        database_margin_seconds: How much longer than a statement's timeout the client waits for the response.
    """

    connect_seconds: float = 2.0
    client_ping_seconds: float = 2.0
    server_ping_seconds: float = 5.0
    first_message_seconds: float = 10.0
    connection_grace_seconds: float = 90.0
    command_batch_seconds: float = 10.0
    queue_seconds: float = 5.0
    abort_seconds: float = 3.0
    database_margin_seconds: float = 2.0


FIXED_TIMEOUTS = FixedTimeouts()


@dataclass(frozen=True, kw_only=True)
class Timeouts(FixedTimeouts):
    """A service's timeouts: the fixed ones, and those that `ServiceSettings` documents."""

    idle_transaction_seconds: float
    group_commit_seconds: float
    hold_seconds: float
    prepared_transaction_seconds: float
    lease_seconds: float

    def extended_by(self, seconds: float) -> Self:
        """Return a copy in which every timeout is longer by `seconds`."""
        return replace(self, **{name: timeout + seconds for name, timeout in vars(self).items()})
