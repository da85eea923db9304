"""The participant's side of the gRPC command stream, which sends each result as soon as it is ready.

See ADR 32.
"""

import asyncio
import math
from collections import deque
from collections.abc import AsyncIterable, Awaitable, Callable, Collection
from statistics import median
from typing import Any

from dockyard.errors import InvalidRequestError
from dockyard.participant.grpc_command_execution import COMMANDS_MAX, CommandExecutor, execute_command
from dockyard.runtime.clock import Clock
from dockyard.telemetry import metrics
from dockyard.v1 import participant_pb2

# Commands of one stream whose result has not been written yet. At this limit the stream stops reading (backpressure).
IN_FLIGHT_MAX = 8192
# Bounds the size of a response: 128 results of 30 KB each still fit into a message.
RESULTS_PER_MESSAGE_MAX = 128
SEQUENCE_MAX = 2**62
METHOD = "dockyard.v1.ParticipantService/Execute"
# A command is reported as slow after this multiple of the median latency, but not before `SLOW_SECONDS_MIN`.
SLOW_LATENCY_FACTOR = 2.0
SLOW_SECONDS_MIN = 0.02
LATENCY_WINDOW_SIZE = 50


class CommandStreamHandler:
    """The server of a bidirectional gRPC command stream, which executes commands concurrently.

    Results can be out of order, and carry the sequence number of their command.

    Args:
        execute: Executes one command.
        clock: The source of the response timestamps.
        slow_seconds_max: The time after which, at the latest, the client is notified that a command is still pending.
            Set it if commands can wait for an external system. By default there are no notifications.
    """

    def __init__(self, execute: CommandExecutor, clock: Clock, slow_seconds_max: float = math.inf) -> None:
        self._execute = execute
        self._clock = clock
        self._duration_metric = metrics.GRPC_DURATION_SECONDS.labels(METHOD)
        self._calls_metric = metrics.GRPC_CALLS.labels(METHOD, "OK")
        self._slow_seconds_max = slow_seconds_max
        # The latencies of the most recent commands, in seconds.
        self._latencies: deque[float] = deque([slow_seconds_max], maxlen=LATENCY_WINDOW_SIZE)

    async def serve(self, requests: AsyncIterable[participant_pb2.ExecuteRequest], context: Any) -> None:
        """Execute the saga commands of one gRPC stream, until the client has closed it and every result is sent.

        Raises:
            InvalidRequestError: If a message has too many commands or an invalid sequence number.
        """
        writer = _StreamResponseWriter(context.write, self._clock)
        async with asyncio.TaskGroup() as writer_group:
            writer_group.create_task(writer.write_all())
            async with asyncio.TaskGroup() as command_group:
                async for request in requests:
                    if len(request.commands) > COMMANDS_MAX:
                        raise InvalidRequestError(
                            f"a message may contain at most {COMMANDS_MAX} commands, not {len(request.commands)}"
                        )
                    if not 0 <= request.first_sequence <= SEQUENCE_MAX:
                        raise InvalidRequestError(
                            f"first_sequence must be 0 to {SEQUENCE_MAX}, not {request.first_sequence}"
                        )
                    await writer.reserve(len(request.commands))
                    command_group.create_task(self._serve(request, writer))
            writer.close()

    async def _serve(self, request: participant_pb2.ExecuteRequest, writer: "_StreamResponseWriter") -> None:
        loop = asyncio.get_running_loop()
        started_at, pending = (
            loop.time(),
            set(range(request.first_sequence, request.first_sequence + len(request.commands))),
        )

        async def run_command(sequence: int, command: participant_pb2.Command) -> None:
            result = await execute_command(command, self._execute)
            pending.discard(sequence)
            self._latencies.append(loop.time() - started_at)
            writer.add(sequence, result)

        slow_at = started_at + self._slow_threshold_seconds()
        timer = loop.call_at(slow_at, writer.report_slow, pending) if slow_at < math.inf else None
        try:
            with self._duration_metric.time():
                await asyncio.gather(*map(run_command, sorted(pending), request.commands))
        finally:
            if timer is not None:
                timer.cancel()
        self._calls_metric.inc()

    def _slow_threshold_seconds(self) -> float:
        if self._slow_seconds_max == math.inf:
            return math.inf
        return min(max(SLOW_LATENCY_FACTOR * median(self._latencies), SLOW_SECONDS_MIN), self._slow_seconds_max)


class _StreamResponseWriter:
    """The buffer of a gRPC stream's unsent command results, which sends the ready ones in one response message."""

    def __init__(self, write: Callable[[participant_pb2.ExecuteResponse], Awaitable[None]], clock: Clock) -> None:
        self._write = write
        self._clock = clock
        self._results: list[participant_pb2.Result] = []
        self._sequences: list[int] = []
        self._slow: list[int] = []
        self._has_more = asyncio.Event()
        self._has_capacity = asyncio.Event()
        self._in_flight = 0
        self._is_closed = False

    async def reserve(self, count: int) -> None:
        """Wait until a gRPC stream is below its limit of commands in flight, then add `count` to those in flight."""
        while self._in_flight >= IN_FLIGHT_MAX:
            self._has_capacity.clear()
            await self._has_capacity.wait()
        self._in_flight += count

    def add(self, sequence: int, result: participant_pb2.Result) -> None:
        self._sequences.append(sequence)
        self._results.append(result)
        self._has_more.set()

    def report_slow(self, sequences: Collection[int]) -> None:
        self._slow += sequences
        self._has_more.set()

    def close(self) -> None:
        self._is_closed = True
        self._has_more.set()

    async def write_all(self) -> None:
        while self._sequences or not self._is_closed:
            await self._has_more.wait()
            self._has_more.clear()
            while self._sequences or self._slow:
                results, self._results = (
                    self._results[:RESULTS_PER_MESSAGE_MAX],
                    self._results[RESULTS_PER_MESSAGE_MAX:],
                )
                sequences, self._sequences = (
                    self._sequences[:RESULTS_PER_MESSAGE_MAX],
                    self._sequences[RESULTS_PER_MESSAGE_MAX:],
                )
                slow, self._slow = self._slow, []
                now = self._clock.unix_ms()
                await self._write(
                    participant_pb2.ExecuteResponse(
                        results=results, sequences=sequences, pending_sequences=slow, responded_at_unix_ms=now
                    )
                )
                self._in_flight -= len(sequences)
                self._has_capacity.set()
