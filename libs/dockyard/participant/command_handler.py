"""Commands: a service's own idempotent, group-committed writes, as declared with `Service.command`."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Hashable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any, Generic, TypeVar, get_type_hints

from opentelemetry.context import Context, get_current

from dockyard.core.context import ServiceContext
from dockyard.core.unit_of_work import UnitOfWork
from dockyard.participant.barrier import BarrierClaimRequest
from dockyard.participant.handler_calls import Prefetch, check_result
from dockyard.participant.idempotent_calls import (
    CallResult,
    IdempotentCall,
    key_claim_request,
    request_in_progress_error,
    run_once_each,
)
from dockyard.participant.results import key_reused_error
from dockyard.participant.retention import KeepKeys, KeyPurge, start_key_purge
from dockyard.payloads import Codec, codec_for
from dockyard.runtime.batching import Batcher, LingerPolicy
from dockyard.runtime.request_context import callers_key
from dockyard.telemetry.tracing import use_context
from dockyard.transaction import Transaction

RequestT = TypeVar("RequestT")
ResultT = TypeVar("ResultT")
T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class CommandSettings:
    """The options of `Service.command`, which documents them."""

    name: str = ""
    ordering_key: Callable[[Any], Hashable] | None = None
    linger: LingerPolicy | None = None
    on_dropped: Callable[[Any], None] | None = None
    reject_concurrent: bool = False


@dataclass(frozen=True, slots=True, eq=False)
class _QueuedRequest:
    request: Any
    key: str
    claim_request: BarrierClaimRequest | None
    trace_context: Context


class CommandHandler(Generic[RequestT, ResultT]):
    """A command that was declared with `Service.command`. Await it, as `await request_trip(body, key=key)`, to run it.

    Attributes:
        name: The name under which the command's idempotency keys are recorded.
    """

    def __init__(
        self,
        get_context: Callable[[], ServiceContext],
        handler: Callable[[Transaction, RequestT], Awaitable[ResultT]],
        settings: CommandSettings,
    ) -> None:
        self.name = settings.name or handler.__name__.strip("_").replace("_", "-")
        self._get_context = get_context
        self._handler = handler
        self._settings = settings
        self._result_codec: Codec[ResultT] = _result_codec(handler)
        self._prefetch: Prefetch[Any] | None = None
        self._keep_keys: KeepKeys | None = None
        # The claims of this process's unfinished requests, and an event that is set when each one ends.
        self._in_progress: dict[str, tuple[BarrierClaimRequest, asyncio.Event]] = {}

    async def __call__(self, request: RequestT, *, key: str | None = None, fingerprint: bytes | None = None) -> ResultT:
        """Run the command, and return the handler's result once it has committed.

        Args:
            request: Passed to the handler.
            key: The client's idempotency key. A later request from the same caller with the same key gets the first
                one's result or `RejectedError`, and the handler does not run. Any other error leaves the key unused.
                Keys are kept for `IDEMPOTENCY_KEY_RETENTION_DAYS`, or longer with `keep_keys`.
            fingerprint: The content that must be equal in requests with one key. Defaults to the encoded request. Pass
                it if the request has parts that differ between retries, such as a new id.

        Raises:
            IdempotencyKeyReusedError: If the key was used with a different request.
            RequestInProgressError: With `reject_concurrent`, if this process is still handling the key.
            UnavailableError: If nothing was committed. Retry.
            InDoubtError: If the outcome is unknown. Retry with the same key.
            Exception: Whatever the handler raised. Its writes were discarded.
        """
        return (await self.execute(request, key=key, fingerprint=fingerprint)).value

    async def execute(
        self, request: RequestT, *, key: str | None = None, fingerprint: bytes | None = None
    ) -> CallResult[ResultT]:
        """Run the command as a call does, and also report whether the result is a replay."""
        batcher = self._get_context().get(self._create_batcher)
        if key is None:
            return await batcher.submit(_QueuedRequest(request, "", None, get_current()))
        key = callers_key(key)
        request_type: type = type(request)
        payload = codec_for(request_type).encode(request) if fingerprint is None else fingerprint
        claim_request = key_claim_request(key, self.name, payload)
        async with self._exclusive(key, claim_request):
            return await batcher.submit(_QueuedRequest(request, key, claim_request, get_current()))

    def prefetch(self, load: Callable[[Transaction, Sequence[RequestT]], Awaitable[T]]) -> Prefetch[T]:
        """Declare a hook, `async def load(tx, requests)`, that loads the rows of a whole batch with one query.

        It works as `ActionHandler.prefetch` does.
        """
        prefetch = self._prefetch = Prefetch(load)
        return prefetch

    def keep_keys(
        self, hook: Callable[[Transaction, Sequence[ResultT]], Awaitable[Sequence[bool]]]
    ) -> Callable[[Transaction, Sequence[ResultT]], Awaitable[Sequence[bool]]]:
        """Declare a hook, `async def keep(tx, results)`, that keeps idempotency keys beyond the retention period.

        Use it if the command starts work that may stay unfinished for longer, so that a late retry does not start it
        again. The purge passes the stored results of a batch of expired keys, and the hook returns one bool for each:
        true keeps the key, and later purges ask again. The keys of rejected requests are purged without asking.
        """

        async def keep(unit: UnitOfWork, payloads: Sequence[bytes]) -> Sequence[bool]:
            return await hook(Transaction(unit), [self._result_codec.decode(payload) for payload in payloads])

        self._keep_keys = keep
        return hook

    def recheck_linger(self) -> None:
        """Make a batch that is waiting for more requests evaluate its `linger` policy again."""
        self._get_context().get(self._create_batcher).recheck_linger()

    def start(self, context: ServiceContext) -> None:
        """Create the command's queue for one run. The service calls this at startup."""
        context.get(self._create_batcher)
        context.get(start_key_purge)
        if self._keep_keys is not None:
            context.get(KeyPurge).hooks[self.name] = self._keep_keys

    def _create_batcher(self, context: ServiceContext) -> Batcher[_QueuedRequest, CallResult[ResultT]]:
        batcher: Batcher[_QueuedRequest, Any] = Batcher(
            self.name,
            partial(self._run_batch, context, wait_for_locks=False),
            key=self._batch_key,
            blocked_handler=partial(self._run_batch, context, wait_for_locks=True),
            blocked_in_flight_max=max(1, context.settings.database_pool_size // 4),
            linger=self._settings.linger,
        )
        if (on_dropped := self._settings.on_dropped) is not None:
            batcher.on_dropped = lambda queued: on_dropped(queued.request)
        context.on_drain(batcher.drain)
        return batcher

    def _batch_key(self, queued: _QueuedRequest) -> Hashable:
        ordering_key = self._settings.ordering_key
        return ordering_key(queued.request) if ordering_key else queued.key or queued

    @asynccontextmanager
    async def _exclusive(self, key: str, claim_request: BarrierClaimRequest) -> AsyncIterator[None]:
        """Run the block while no other request with the idempotency key is in flight in this process."""
        while key in self._in_progress:
            other_claim, other_ended = self._in_progress[key]
            if self._settings.reject_concurrent:
                raise request_in_progress_error() if other_claim == claim_request else key_reused_error()
            await other_ended.wait()
        ended = asyncio.Event()
        self._in_progress[key] = (claim_request, ended)
        try:
            yield
        finally:
            del self._in_progress[key]
            ended.set()

    async def _run_batch(
        self, context: ServiceContext, batch: Sequence[_QueuedRequest], *, wait_for_locks: bool
    ) -> list[CallResult[Any] | Exception]:
        async with context.unit(wait_for_locks=wait_for_locks) as unit:
            calls = [
                IdempotentCall(item.claim_request, self._result_codec, partial(self._call, unit, item), item.request)
                for item in batch
            ]
            return await run_once_each(unit, calls, partial(self._load, unit), wait_for_locks=wait_for_locks)

    async def _load(self, unit: UnitOfWork, calls: Sequence[IdempotentCall]) -> None:
        if self._prefetch is not None:
            await self._prefetch.load(unit, [call.request for call in calls])

    async def _call(self, unit: UnitOfWork, queued: _QueuedRequest) -> ResultT:
        with use_context(queued.trace_context):
            result = await self._handler(Transaction(unit, queued.key, self.name), queued.request)
        return check_result(self._handler, result, self._result_codec)


def _result_codec(handler: Callable[..., Any]) -> Codec[Any]:
    result_type = get_type_hints(handler).get("return")
    if not isinstance(result_type, type):
        raise TypeError(
            f"{handler.__name__} needs a return annotation, by which its result is stored for retries:"
            " None, or one Pydantic model, dataclass or protobuf message"
        )
    return codec_for(result_type)
