"""Limits on the memory that the calls of one gRPC server hold together (ADR 24)."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from contextvars import ContextVar
from typing import Any
from weakref import WeakValueDictionary

import grpc
from google.protobuf.message import DecodeError

from dockyard.errors import InDoubtError, InvalidRequestError, UnavailableError
from dockyard.request.caller import Caller
from dockyard.request.memory_budget import (
    HEADER_OVERHEAD_BYTES,
    LARGE_REQUEST_BYTES,
    MIB,
    REQUEST_OVERHEAD_BYTES,
    GarbageLimiter,
    MemoryBudget,
    Reservation,
)

# What a client can send on a call that the server is not reading: HTTP/2's initial flow-control window.
WINDOW_BYTES = 64 * 1024
# A parsed message can take this many times the memory of its encoding.
PARSED_SIZE_FACTOR = 30
# A message of this size is covered by the call's overhead, so it is never refused.
SMALL_MESSAGE_BYTES = 16 * 1024
# A message's size is unknown until it has arrived. Only as many are read at once as fit in here at the maximum size.
READING_BYTES = 4 * MIB
MAX_READS_PER_OWNER = 2
# Callers without credentials have a separate budget, of this size relative to the other one.
ANONYMOUS_SHARE = 1 / 3

ServicerContext = grpc.aio.ServicerContext[Any, Any]

# gRPC passes no `ServicerContext` to a serializer, but runs it in the call's task.
_current_call: ContextVar[CallMemory] = ContextVar("grpc_call_memory")


class GrpcMemoryLimiter:
    """The memory budgets of one gRPC server. Anonymous callers cannot use the budget of authenticated ones.

    Args:
        memory_bytes: The budget of the calls of all users. Other services get three times as much, and each of them
            a larger share, because one service has many replicas and every command stream reserves a whole message.
        max_request_bytes: The server's size limit for a request message.
        first_message_timeout_seconds: How long a call may wait for its first message.
    """

    def __init__(
        self, memory_bytes: int, max_request_bytes: int, first_message_timeout_seconds: float
    ) -> None:
        self.max_request_bytes = max_request_bytes
        self.first_message_timeout_seconds = first_message_timeout_seconds
        self._garbage = GarbageLimiter(memory_bytes // 4)

        anonymous_budget = MemoryBudget(int(memory_bytes * ANONYMOUS_SHARE))
        service_budget = MemoryBudget(3 * memory_bytes, share=7 / 8)
        self._unverified = MemoryBudget(memory_bytes)
        self._anonymous = _CallerGroup(anonymous_budget, max_request_bytes)
        self._users = _CallerGroup(MemoryBudget(memory_bytes), max_request_bytes)
        self._services = _CallerGroup(service_budget, max_request_bytes)

    def measure_call(self, context: ServicerContext) -> int:
        """Return the estimated memory of a new call, without its messages."""
        # Python and gRPC's core each keep a copy of the metadata.
        metadata = context.invocation_metadata() or ()
        metadata_bytes = sum(
            HEADER_OVERHEAD_BYTES + 2 * (len(name) + len(value)) for name, value in metadata
        )
        self.count_garbage(metadata_bytes)
        return REQUEST_OVERHEAD_BYTES + WINDOW_BYTES + metadata_bytes

    def count_garbage(self, size: int) -> None:
        """Count metadata or a message that will stay in memory if its call fails."""
        if size > LARGE_REQUEST_BYTES:
            self._garbage.add(size)

    @contextmanager
    def verifying(self, context: ServicerContext, call_bytes: int) -> Iterator[None]:
        """Count a call while its credential is checked, which waits if a signing key has to be fetched."""
        reservation = Reservation(self._unverified, context.peer())
        reservation.acquire(call_bytes)
        try:
            yield
        finally:
            reservation.resize(0)

    def admit(
        self,
        context: ServicerContext,
        caller: Caller | None,
        call_bytes: int,
        *,
        is_client_stream: bool,
    ) -> CallMemory:
        """Count the current task's call until gRPC has sent its status, or raise `OverloadedError`."""
        if caller is None:
            group = self._anonymous
            owner = context.peer()
        elif caller.is_service:
            group = self._services
            owner = caller.id
        else:
            group = self._users
            owner = caller.id

        call = CallMemory(self, group, owner, call_bytes, is_client_stream=is_client_stream)

        task = asyncio.current_task()
        assert task is not None, "a gRPC call runs in a task"
        # The task outlives the handler for as long as the client does not accept the response.
        task.add_done_callback(lambda _: call.release())
        _current_call.set(call)
        return call


class _CallerGroup:
    """The memory budget and the read slots of one kind of caller."""

    def __init__(self, budget: MemoryBudget, max_request_bytes: int) -> None:
        self.budget = budget
        max_reads = max(READING_BYTES // max_request_bytes, 2 * MAX_READS_PER_OWNER)
        self._reads = asyncio.Semaphore(max_reads)
        self._reads_by_owner: WeakValueDictionary[str, asyncio.Semaphore] = WeakValueDictionary()

    @asynccontextmanager
    async def read_slot(self, owner: str) -> AsyncIterator[None]:
        own_reads = self._reads_by_owner.setdefault(owner, asyncio.Semaphore(MAX_READS_PER_OWNER))
        async with own_reads, self._reads:
            yield


class CallMemory:
    """The memory of one gRPC call: its metadata, its latest request and its latest response.

    A client stream always reserves a request of the maximum size, because it may wait for one at any time.
    """

    def __init__(
        self,
        limiter: GrpcMemoryLimiter,
        group: _CallerGroup,
        owner: str,
        call_bytes: int,
        *,
        is_client_stream: bool,
    ) -> None:
        self._limiter = limiter
        self._group = group
        self._owner = owner
        self._call_bytes = call_bytes
        self._stream_bytes = limiter.max_request_bytes if is_client_stream else 0
        self._request_bytes = self._stream_bytes
        self._response_bytes = 0

        self._reservation = Reservation(group.budget, owner)
        self._reservation.acquire(self._total_bytes)
        self._is_released = False

    async def read_request(self, context: ServicerContext) -> Any:
        """Read the only request of a call that is not a client stream.

        Raises:
            InvalidRequestError: If the request is missing or malformed.
            UnavailableError: If it does not arrive in time, or the caller has no room for it.
        """
        async with self.first_message_deadline(), self._group.read_slot(self._owner):
            request = await context.read()

        if request is grpc.aio.EOF:
            raise InvalidRequestError("the call has no request message", code="malformed-body")
        if isinstance(request, InvalidRequestError):
            raise request
        if self._request_bytes > SMALL_MESSAGE_BYTES:
            self._reservation.acquire(self._total_bytes)
        return request

    @asynccontextmanager
    async def first_message_deadline(self) -> AsyncIterator[None]:
        """Limit the wait for a call's first message. Raises `UnavailableError` when the time is up."""
        seconds = self._limiter.first_message_timeout_seconds
        try:
            async with asyncio.timeout(seconds):
                yield
        except TimeoutError:
            message = f"the request message did not arrive within {seconds:g} seconds"
            raise UnavailableError(message, code="deadline-exceeded") from None

    def end_requests(self) -> None:
        """Give up the room for further requests, after the client has closed its side of a stream."""
        self._request_bytes = 0
        self._update()

    def record_request(self, size: int) -> None:
        """Count a request that was read."""
        if not self._stream_bytes:
            self._request_bytes = size * PARSED_SIZE_FACTOR
            self._limiter.count_garbage(self._request_bytes)
            self._update()

    def record_response(self, size: int) -> None:
        """Count a response, or raise `InDoubtError` if it is large and the caller has no room for it."""
        if size > max(SMALL_MESSAGE_BYTES, self._stream_bytes) and not self._reservation.has_room():
            raise InDoubtError(
                "the response was dropped, because too many calls are in progress; retry later"
            )

        # Python and gRPC's core each keep a copy until it is sent.
        self._response_bytes = 2 * size
        self._update()

    def release(self) -> None:
        """Return the call's memory to its budget."""
        self._is_released = True
        self._update()

    @property
    def _total_bytes(self) -> int:
        return self._call_bytes + self._request_bytes + self._response_bytes

    def _update(self) -> None:
        self._reservation.resize(0 if self._is_released else self._total_bytes)


def wrap_deserializer(
    deserializer: Callable[[bytes], Any] | None, max_size: int
) -> Callable[[bytes], Any]:
    """Wrap a deserializer so that it counts the request, and returns an `InvalidRequestError` for a bad one.

    If the deserializer raised, gRPC would report only UNKNOWN to the client.
    """

    def deserialize(data: bytes) -> Any:
        _current_call.get().record_request(len(data))
        if len(data) > max_size:
            return InvalidRequestError(
                f"the request is larger than {max_size} bytes", code="malformed-body"
            )

        try:
            return deserializer(data) if deserializer else data
        except DecodeError:
            return InvalidRequestError(
                "the request is not a valid message for this method", code="malformed-body"
            )

    return deserialize


def wrap_serializer(serializer: Callable[[Any], bytes] | None) -> Callable[[Any], bytes]:
    """Wrap a serializer so that it counts the response."""

    def serialize(response: Any) -> bytes:
        data = b""
        if response is not None:  # A handler that has set an error status may return None.
            data = serializer(response) if serializer else response
        _current_call.get().record_response(len(data))
        return data

    return serialize
