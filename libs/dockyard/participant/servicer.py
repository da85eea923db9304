"""The API that every participant provides: `dockyard.v1.ParticipantService`.

Coordinators send commands over a stream, on which each result is returned as soon as it is ready. See ADR 19.
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Collection
from statistics import median
from typing import Any

import grpc

from dockyard.auth.grpc_rules import allow_services
from dockyard.clock import Clock
from dockyard.context.framework_context import FrameworkContext
from dockyard.errors import InvalidRequestError
from dockyard.grpc.methods import COMMAND_STREAM
from dockyard.grpc.multiplexer import split_by_size
from dockyard.grpc.shutdown import ServerStoppedError
from dockyard.participant.grpc_commands import (
    MAX_COMMANDS,
    ActionDispatcher,
    BatchRunner,
    CommandExecutor,
    execute_command,
)
from dockyard.participant.registered_actions import ParticipantRuntime
from dockyard.telemetry import metrics
from dockyard.v1 import participant_pb2, participant_pb2_grpc

PARTICIPANT_SERVICE = participant_pb2.DESCRIPTOR.services_by_name["ParticipantService"].full_name
# Commands of one stream whose result has not been written yet. At this limit the stream stops reading (backpressure).
MAX_IN_FLIGHT = 8192
# The same for the bytes of the commands and results of all streams together. A stream that holds at most
# `MIN_STREAM_BYTES` keeps reading, so that slow commands on one stream do not stop the others.
MAX_IN_FLIGHT_BYTES = 16 * 1024 * 1024
MIN_STREAM_BYTES = 256 * 1024
# The task and the parsed objects of one command.
COMMAND_OVERHEAD_BYTES = 4 * 1024
MAX_SEQUENCE = 2**62
# A command is reported as slow after this multiple of the median latency, but not before `MIN_SLOW_SECONDS`.
SLOW_LATENCY_FACTOR = 2.0
MIN_SLOW_SECONDS = 0.02
LATENCY_WINDOW_SIZE = 50

TrailReader = Callable[[str], Awaitable[participant_pb2.Trail]]
ServicerContext = grpc.aio.ServicerContext[Any, Any]


class ParticipantServicer(participant_pb2_grpc.ParticipantServiceServicer):
    """The gRPC servicer through which coordinators send commands and read audit trails.

    Args:
        execute: Executes one validated command. Returns the action's encoded result, or empty bytes for a confirm or
            a compensation.
        read_trail: Returns the audit trail of a transaction id.
        clock: The source of the response timestamps.
        max_slow_seconds: The longest time that one command may delay the others of its batch. On a stream, the slow
            result is sent later. In a unary batch, the command gets the fault `request-in-progress`.
    """

    def __init__(
        self,
        execute: CommandExecutor,
        read_trail: TrailReader,
        clock: Clock,
        max_slow_seconds: float,
    ) -> None:
        self._execute = execute
        self._read_trail = read_trail
        self._clock = clock
        self._max_slow_seconds = max_slow_seconds
        self._batches = BatchRunner(execute, max_slow_seconds)

        self._duration_metric = metrics.GRPC_DURATION_SECONDS.labels(COMMAND_STREAM)
        self._calls_metric = metrics.GRPC_CALLS.labels(COMMAND_STREAM, "OK")
        # The latencies of the streams' most recent commands, in seconds.
        self._latencies: deque[float] = deque([max_slow_seconds], maxlen=LATENCY_WINDOW_SIZE)
        self._writers: set[_StreamResponseWriter] = set()

    def add_to(self, server: grpc.aio.Server) -> None:
        """Register the servicer on a gRPC server."""
        participant_pb2_grpc.add_ParticipantServiceServicer_to_server(self, server)

    @allow_services
    async def Execute(  # type: ignore[override]  # The stubs lack the form that uses `context.write`.
        self,
        requests: AsyncIterator[participant_pb2.ExecuteRequest],
        servicer_context: ServicerContext,
    ) -> None:
        """Execute the commands of one stream concurrently, until the client has closed it and every result is sent.

        Results can be out of order, and carry the sequence number of their command.

        Raises:
            InvalidRequestError: If a message has too many commands or an invalid sequence number.
            ServerStoppedError: If the server is stopping. Every command that was read has its result by then.
        """
        writer = _StreamResponseWriter(servicer_context.write, self._clock)
        self._writers.add(writer)
        try:
            await self._serve_stream(requests, writer)
        finally:
            self._writers.remove(writer)

    @allow_services
    async def ExecuteBatch(
        self, request: participant_pb2.ExecuteBatchRequest, servicer_context: ServicerContext
    ) -> participant_pb2.ExecuteBatchResponse:
        results = await self._batches.run(request.commands)
        return participant_pb2.ExecuteBatchResponse(
            results=results, responded_at_unix_ms=self._clock.unix_ms()
        )

    @allow_services
    async def GetTrail(
        self, request: participant_pb2.GetTrailRequest, servicer_context: ServicerContext
    ) -> participant_pb2.GetTrailResponse:
        if not request.transaction_id:
            raise InvalidRequestError("transaction_id is required")

        trail = await self._read_trail(request.transaction_id)
        return participant_pb2.GetTrailResponse(trail=trail)

    async def _serve_stream(
        self,
        requests: AsyncIterable[participant_pb2.ExecuteRequest],
        writer: _StreamResponseWriter,
    ) -> None:
        stopped: ServerStoppedError | None = None

        async with asyncio.TaskGroup() as writer_group:
            writer_group.create_task(writer.write_all())
            async with asyncio.TaskGroup() as command_group:
                try:
                    await self._start_commands(requests, writer, command_group)
                except ServerStoppedError as error:
                    stopped = error  # Raising it here would cancel the commands in flight.

            writer.close()

        if stopped is not None:
            raise stopped

    async def _start_commands(
        self,
        requests: AsyncIterable[participant_pb2.ExecuteRequest],
        writer: _StreamResponseWriter,
        command_group: asyncio.TaskGroup,
    ) -> None:
        async for request in requests:
            if len(request.commands) > MAX_COMMANDS:
                raise InvalidRequestError(
                    f"a message may contain at most {MAX_COMMANDS} commands, not {len(request.commands)}"
                )
            if not 0 <= request.first_sequence <= MAX_SEQUENCE:
                raise InvalidRequestError(
                    f"first_sequence must be 0 to {MAX_SEQUENCE}, not {request.first_sequence}"
                )

            if not request.commands:
                continue

            await writer.reserve(len(request.commands))
            batch = _RunningBatch(request, writer, self._slow_threshold_seconds())
            for sequence, command in enumerate(request.commands, request.first_sequence):
                command_group.create_task(self._serve(command, sequence, batch))

            await writer.wait_until(lambda: self._may_read(writer))

    def _may_read(self, writer: _StreamResponseWriter) -> bool:
        total_bytes = sum(item.held_bytes for item in self._writers)
        return writer.held_bytes <= MIN_STREAM_BYTES or total_bytes < MAX_IN_FLIGHT_BYTES

    async def _serve(
        self, command: participant_pb2.Command, sequence: int, batch: _RunningBatch
    ) -> None:
        result = await execute_command(command, self._execute)
        seconds = batch.add_result(sequence, result)
        self._latencies.append(seconds)

        if not batch.pending:
            self._duration_metric.observe(seconds)
            self._calls_metric.inc()

    def _slow_threshold_seconds(self) -> float:
        seconds = SLOW_LATENCY_FACTOR * median(self._latencies)
        return min(max(seconds, MIN_SLOW_SECONDS), self._max_slow_seconds)


class _RunningBatch:
    """The commands of one message on a stream. Those that run for more than `slow_seconds` are reported as slow.

    Attributes:
        pending: The sequence numbers of the commands that have no result yet.
    """

    def __init__(
        self,
        request: participant_pb2.ExecuteRequest,
        writer: _StreamResponseWriter,
        slow_seconds: float,
    ) -> None:
        count = len(request.commands)
        self.pending = set(range(request.first_sequence, request.first_sequence + count))

        self._writer = writer
        self._size = 2 * request.ByteSize() + COMMAND_OVERHEAD_BYTES * count
        writer.held_bytes += self._size

        self._loop = asyncio.get_running_loop()
        self._started_at = self._loop.time()
        self._timer = self._loop.call_later(slow_seconds, writer.report_slow, self.pending)

    def add_result(self, sequence: int, result: participant_pb2.Result) -> float:
        """Send a command's result, and return the seconds that the command has taken."""
        self.pending.discard(sequence)
        self._writer.add(sequence, result)

        if not self.pending:
            self._timer.cancel()
            self._writer.release(self._size)
        return self._loop.time() - self._started_at


class _StreamResponseWriter:
    """The buffer of a gRPC stream's unsent command results, which sends the ready ones in as few messages as fit."""

    def __init__(
        self, write: Callable[[participant_pb2.ExecuteResponse], Awaitable[None]], clock: Clock
    ) -> None:
        self._write = write
        self._clock = clock

        self._results: list[participant_pb2.Result] = []
        self._sequences: list[int] = []
        self._slow: list[int] = []

        self._has_more = asyncio.Event()
        self._has_capacity = asyncio.Event()
        self._in_flight = 0
        # The estimated memory of the running commands and the unsent results.
        self.held_bytes = 0
        self._is_closed = False

    async def reserve(self, count: int) -> None:
        """Wait until a gRPC stream is below its limit of commands in flight, then add `count` to those in flight."""
        await self.wait_until(lambda: self._in_flight < MAX_IN_FLIGHT)
        self._in_flight += count

    async def wait_until(self, condition: Callable[[], bool]) -> None:
        """Wait for a condition. It is checked again whenever this stream has released memory."""
        while not condition():
            self._has_capacity.clear()
            await self._has_capacity.wait()

    def release(self, size: int) -> None:
        self.held_bytes -= size
        self._has_capacity.set()

    def add(self, sequence: int, result: participant_pb2.Result) -> None:
        self.held_bytes += _estimate_bytes(result)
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
                await self._write_ready()

    async def _write_ready(self) -> None:
        results = self._results
        sequences = self._sequences
        slow = self._slow

        self._results = []
        self._sequences = []
        self._slow = []

        for part in split_by_size(results):
            response = participant_pb2.ExecuteResponse(
                results=results[part],
                sequences=sequences[part],
                pending_sequences=slow if part.start == 0 else (),
                responded_at_unix_ms=self._clock.unix_ms(),
            )
            await self._write(response)

        self._in_flight -= len(sequences)
        self.release(sum(map(_estimate_bytes, results)))


def _estimate_bytes(result: participant_pb2.Result) -> int:
    return COMMAND_OVERHEAD_BYTES + result.ByteSize()


def create_servicer(context: FrameworkContext, read_trail: TrailReader) -> ParticipantServicer:
    """Create the servicer that executes coordinators' commands with the service's actions."""
    dispatcher = ActionDispatcher(context.get(ParticipantRuntime))
    max_slow_seconds = context.settings.batch_response_timeout_seconds
    return ParticipantServicer(dispatcher.execute, read_trail, context.clock, max_slow_seconds)
