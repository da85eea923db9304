"""A gRPC client for one dependency, with timeouts, a circuit breaker, a bulkhead and, for reads, retries."""

import copy
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any, Self

import grpc
from grpc_health.v1 import health_pb2, health_pb2_grpc

from dockyard.clock import SystemClock
from dockyard.db.transaction_guard import forbid_outside_change, read_only_calls
from dockyard.errors import (
    ConflictError,
    DockyardError,
    InDoubtError,
    PermissionDeniedError,
    RejectedError,
    UnauthenticatedError,
    UnavailableError,
)
from dockyard.grpc.client import call_unary, check_metadata, describe_address, wait_until_ready
from dockyard.request.client_spans import ClientSpanRecorder
from dockyard.request.metadata import Deadline, current_request
from dockyard.request.sent_requests import NotDeliveredError, begin_request, is_in_outside_call
from dockyard.resilience.call_policy import CallPolicy
from dockyard.resilience.retry import DEFAULT_BACKOFF, Backoff, check_backoff
from dockyard.telemetry import names

_monotonic = SystemClock().monotonic


@dataclass(slots=True)
class _GrpcCall:
    """The state that the attempts of one call share."""

    method: Callable[..., Awaitable[Any]]
    request: Any
    metadata: Sequence[tuple[str, str | bytes]]
    deadline: Deadline
    spans: ClientSpanRecorder
    has_started: bool = False


class GrpcServiceClient:
    """A gRPC client for one service or outside server, with its channel, circuit breaker and bulkhead.

    Pass a stub's unary method to `read` if it changes nothing, and otherwise to `send`:

    ```python
    stub = consulate().stub(VisaServiceStub)
    visa = await consulate().send(stub.IssueVisa, request, timeout_seconds=3)
    ```

    Both start a call only once the channel is connected. If they raise `UnavailableError`, the call had no effect.
    A status becomes the error in docs/reference/grpc.md, with a code such as `grpc-failed-precondition`, and with the
    `grpc.aio.AioRpcError` as its `__cause__`. The error of another service of this system keeps its class and code.
    But in an external action or step, only the function itself can raise `RejectedError`.

    A stub's own methods, such as streams, behave as in gRPC, without the breaker, the bulkhead and the trace context.
    Inside a transaction, they and `send` raise `RuntimeError`, except in `read_only_calls`.

    Args:
        name: The dependency's name in errors and metrics.
        grpc_channel: The channel to the dependency.
        policy: Defaults to a `CallPolicy` with the default settings.
        metadata: Sent with every call, to identify this service.
        address: The channel's address, for spans.
        is_outside: True for a server outside the system. It gets no baggage and no hedged calls.
    """

    def __init__(
        self,
        name: str,
        grpc_channel: Any,
        policy: CallPolicy | None = None,
        metadata: Sequence[tuple[str, str]] = (),
        address: str = "",
        *,
        is_outside: bool = False,
    ) -> None:
        self.metadata = metadata
        self.name = name
        self.policy = policy or CallPolicy(name)
        self._channel = grpc_channel
        self.address = address
        self._is_outside = is_outside
        self._backoff: Backoff = DEFAULT_BACKOFF

    def with_backoff(self, backoff: Backoff) -> Self:
        """Return a client whose `read` uses a tenacity wait strategy. It shares this client's channel and policy."""
        check_backoff(backoff)
        client = copy.copy(self)
        client._backoff = backoff
        return client

    def stub(self, stub_class: Callable[[Any], Any]) -> Any:
        """Create a gRPC stub on the service client's channel. Pass the stub's methods to `read` or `send`."""
        return stub_class(_GuardedChannel(self._channel))

    async def read[R](
        self,
        method: Callable[..., Awaitable[R]],
        request: Any,
        timeout_seconds: float,
        *,
        metadata: Sequence[tuple[str, str | bytes]] = (),
    ) -> R:
        """Make a unary call that changes nothing, with up to three attempts. A refusal is not retried.

        The arguments and errors are those of `send`. `timeout_seconds` limits all attempts together.
        """
        with read_only_calls(), self._calling(method, request, timeout_seconds, metadata) as call:
            attempt: Callable[[], Awaitable[R]] = partial(self._attempt, call)
            return await self.policy.read(
                attempt, timeout_seconds, may_hedge=not self._is_outside, backoff=self._backoff
            )

    async def send[R](
        self,
        method: Callable[..., Awaitable[R]],
        request: Any,
        timeout_seconds: float,
        *,
        metadata: Sequence[tuple[str, str | bytes]] = (),
    ) -> R:
        """Make one attempt of a unary call. In a confirm or a compensation, it bypasses the breaker and the bulkhead.

        Args:
            method: A method of a stub from `stub`.
            request: The request message.
            timeout_seconds: The limit for connecting and for the call. An earlier deadline of the request applies.
            metadata: Pairs of a lowercase name and a value. Failing calls with the same `idempotency-key` count once
                towards opening the breaker.

        Raises:
            UnavailableError: If the call had no effect: the channel cannot connect, or the breaker is open.
            InDoubtError: If the server may have processed the call.
            GrpcRefusalError: If the server has refused the call, with a status such as NOT_FOUND.
            DockyardError: The error that another service of this system has raised.
        """
        forbid_outside_change(f"`send` a gRPC call to {self.name}, rather than `read`,")

        with self._calling(method, request, timeout_seconds, metadata) as call:
            attempt: Callable[[], Awaitable[R]] = partial(self._attempt, call)
            return await self.policy.call(
                attempt,
                idempotent=False,
                max_attempts=1,
                timeout_seconds=timeout_seconds,
                breaker_key=dict(metadata).get("idempotency-key"),
            )

    async def connect(self) -> None:
        """Wait until the channel has a connection, or raise `UnavailableError`. The caller limits the wait."""
        await wait_until_ready(self._channel, self.name)

    def is_connected(self) -> bool:
        """Return whether the channel has a working connection to a replica of the service, and start one if not."""
        return self._channel.get_state(try_to_connect=True) is grpc.ChannelConnectivity.READY

    async def is_responding(self, timeout_seconds: float) -> bool:
        """Return whether a replica of the service answers a health check. A frozen one stays connected for a while."""
        try:
            health = self.stub(health_pb2_grpc.HealthStub)
            await health.Check(health_pb2.HealthCheckRequest(), timeout=timeout_seconds)
        except grpc.aio.AioRpcError:
            return False
        return True

    @contextmanager
    def translate_access_errors(self) -> Iterator[None]:
        """Raise `UnavailableError` if a service of this system refuses this service's credentials.

        That is a configuration error, which must neither reject a saga's step nor reach a user as their own 401.
        """
        try:
            yield
        except (UnauthenticatedError, PermissionDeniedError) as error:
            raise UnavailableError(
                f"{self.name} refused the call: {error.message}", code="peer-access-denied"
            ) from error

    @contextmanager
    def _calling(
        self,
        method: Callable[..., Awaitable[Any]],
        request: Any,
        timeout_seconds: float,
        metadata: Sequence[tuple[str, str | bytes]],
    ) -> Iterator[_GrpcCall]:
        """Yield a new call, record its spans, and convert its error to one that says whether it was sent."""
        check_metadata(metadata)
        name = "grpc"
        if isinstance(method, _GuardedMethod):
            method.check_request(request)
            name = method.name

        attributes = {names.RPC_SYSTEM: "grpc", names.RPC_METHOD: name}
        deadline = Deadline(min(_monotonic() + timeout_seconds, current_request().deadline))

        with ClientSpanRecorder(name, {**attributes, **describe_address(self.address)}) as spans:
            call = _GrpcCall(method, request, (*self.metadata, *metadata), deadline, spans)
            try:
                yield call
            except (UnavailableError, InDoubtError) as error:
                if not call.has_started and not isinstance(error, NotDeliveredError):
                    raise self._not_delivered_error(error) from error
                if isinstance(error.__cause__, TimeoutError):
                    # The policy's timeout and gRPC's own expire together, and either may come first.
                    raise InDoubtError(error.message, code="grpc-deadline-exceeded") from error
                raise
            except RejectedError as error:
                if not is_in_outside_call():
                    raise
                # This would end the outside call without a compensation, whatever its earlier requests have done.
                raise ConflictError(
                    error.message, code=error.code, details=error.details
                ) from error.__cause__

    async def _attempt(self, call: _GrpcCall) -> Any:
        with call.spans.attempt() as span, self.translate_access_errors():
            await self.connect()

            # When a paused process resumes, tasks run before their timeouts.
            seconds_left = call.deadline.remaining_seconds(_monotonic())
            if seconds_left <= 0:
                raise UnavailableError(
                    f"the deadline passed before the call to {self.name}", code="deadline-exceeded"
                )

            call.has_started = True
            try:
                response = await call_unary(
                    call.method,
                    call.request,
                    seconds_left,
                    call.metadata,
                    is_outside=self._is_outside,
                )
            except DockyardError as error:
                if isinstance(error.__cause__, grpc.aio.AioRpcError):
                    status = error.__cause__.code().name
                    span.set_attribute(names.RPC_STATUS, status)
                    call.spans.fail(span, status)
                raise

            span.set_attribute(names.RPC_STATUS, "OK")
            return response

    def _not_delivered_error(self, error: DockyardError) -> NotDeliveredError:
        """Convert the error of the breaker, the bulkhead or the timeout, for a call that has not started."""
        return NotDeliveredError(
            f"the call to {self.name} was not sent: {error.message}",
            code=error.code,
            details=error.details,
            retry_after_seconds=error.retry_after_seconds,
        )


class _GuardedChannel:
    """The channel of a stub. It sees the calls that bypass `read` and `send`, such as streams."""

    def __init__(self, channel: Any) -> None:
        self._channel = channel
        self.unary_unary = partial(self._create_method, "unary_unary")
        self.unary_stream = partial(self._create_method, "unary_stream")
        self.stream_unary = partial(self._create_method, "stream_unary")
        self.stream_stream = partial(self._create_method, "stream_stream")

    def _create_method(self, kind: str, path: str, *args: Any, **kwargs: Any) -> _GuardedMethod:
        method = getattr(self._channel, kind)(path, *args, **kwargs)
        return _GuardedMethod(path.removeprefix("/"), method, kwargs.get("request_serializer"))


@dataclass(frozen=True, slots=True)
class _GuardedMethod:
    """A method of a stub. Unlike gRPC's own, it has a name."""

    name: str
    method: Callable[..., Any]
    serialize: Callable[[Any], bytes] | None

    def check_request(self, request: Any) -> None:
        """Raise `TypeError` for a request that is not a message. gRPC would log the error and send an empty one."""
        if self.serialize is None:
            return

        try:
            self.serialize(request)
        except (TypeError, AttributeError) as error:
            raise TypeError(
                f"the request of {self.name} cannot be serialised: pass its message, not a {type(request).__name__}"
            ) from error

    def __call__(self, *request: Any, **options: Any) -> Any:
        forbid_outside_change(f"call the gRPC method /{self.name}")
        begin_request()  # An enclosing outside call may now have an effect.
        return self.method(*request, **options)
