"""Commands: a service's own writes, which run at most once per idempotency key, as Stripe's requests do."""

from collections.abc import Awaitable, Callable, Hashable, Mapping, Sequence
from contextvars import Context, copy_context
from dataclasses import dataclass, field
from functools import cached_property, partial
from typing import Any, Never, cast

from sqlalchemy import text

from dockyard.batching.cohorts import CohortScheduler
from dockyard.context.framework_context import FrameworkContext
from dockyard.context.inputs import copy_input
from dockyard.context.unit_of_work import UnitOfWork
from dockyard.db.transaction_guard import forbid_inside_transaction
from dockyard.errors import RequestInProgressError
from dockyard.handlers.executor import Executor, HandlerOptions
from dockyard.handlers.keyed_locks import KeyedLocks
from dockyard.handlers.signatures import check_handler, name_of
from dockyard.handlers.watchdog import Invocation, run_handler
from dockyard.idempotency.barrier import (
    CLIENT_KEY_PREFIX,
    BarrierClaimRequest,
    BarrierKey,
    BarrierVerdict,
    KeyReusedVerdict,
    Operation,
    check_key,
)
from dockyard.idempotency.client_requests import with_circumstances, with_client_request
from dockyard.idempotency.fingerprints import Fingerprint, fingerprint_of
from dockyard.idempotency.key_purge import KeepKeys, KeyPurge, start_key_purge
from dockyard.idempotency.postgres_barrier import PostgresBarrier
from dockyard.idempotency.results import (
    NO_EFFECT,
    NewInvocation,
    Outcome,
    StoredResult,
    encode_result,
    key_reused_error,
    known_result,
    run_once,
    to_result,
)
from dockyard.payload_notes import Payload
from dockyard.payloads import Codec, codec_for
from dockyard.personal_data import refuse_personal_data
from dockyard.request.caller import ClientKey
from dockyard.request.metadata import callers_key, report_command
from dockyard.telemetry.tracing import ensure_trace
from dockyard.timers.firing import declare_timers
from dockyard.transaction import Transaction
from dockyard.type_hints import read_parameters, read_type

# Loads the rows for some requests into the session, and returns them.
type PrefetchFunction[RequestT] = Callable[[Transaction, Sequence[RequestT]], Awaitable[object]]

SELECT_KEY_RESULTS = text(
    """
    SELECT step, fingerprint, result FROM dockyard.barrier
     WHERE transaction_id = :transaction_id AND operation = 'do' AND result IS NOT NULL
    """
)


@dataclass(frozen=True, slots=True)
class CommandResult[T]:
    """The result of a command.

    Attributes:
        value: What the handler returned.
        replayed: True if the handler did not run, because an earlier request had the same idempotency key.
    """

    value: T
    replayed: bool = False


@dataclass(slots=True, eq=False)
class _CommandRequest:
    request: Any
    key: str = ""
    claim_request: BarrierClaimRequest | None = None
    variables: Context = field(default_factory=copy_context)
    is_replay: bool = False


@dataclass(frozen=True, slots=True)
class _KeyResult:
    fingerprint: bytes
    result: StoredResult


class CommandHandler[RequestT, ResultT]:
    """A command that was declared with `Service.command`. Await it, as `await request_trip(body, key=key)`, to run it.

    Attributes:
        name: The name under which the command's idempotency keys are recorded.
        function: The decorated function, which another handler or a unit test can call.
    """

    def __init__(
        self,
        get_context: Callable[[], FrameworkContext],
        function: Callable[[Transaction, RequestT], Awaitable[ResultT]],
        options: HandlerOptions,
        *,
        name: str = "",
        ordering_key: Callable[[Any], Hashable] | None = None,
        refuse_concurrent: bool = False,
    ) -> None:
        check_handler(function, "tx", "request")

        self.name = name or name_of(function).strip("_").replace("_", "-")
        self.function = function
        self._get_context = get_context

        self.timeout_seconds = options.timeout_seconds
        self._group_commit = options.group_commit
        self._ordering_key = ordering_key
        self._refuse_concurrent = refuse_concurrent

        self._result_codec: Codec[ResultT] = _result_codec(function)
        self.result_type = self._result_codec.type

        self._prefetch: PrefetchFunction[RequestT] | None = None
        self._keep_keys: KeepKeys | None = None
        self._key_locks = KeyedLocks()
        # The claims of this process's unfinished requests, by idempotency key.
        self._in_progress: dict[str, BarrierClaimRequest] = {}

    @cached_property
    def request_type(self) -> object:
        """The annotation of the request, or None. It may name a class that is defined after the handler."""
        return _request_type(self.function)

    async def __call__(
        self, request: RequestT, *arguments: Never, key: str | None, fingerprint: object = None
    ) -> ResultT:
        """Run the command, and return the handler's result once it has committed.

        Args:
            request: Each run of the handler gets its own copy, so it must be data, and not a mapped object.
            *arguments: None. A command takes no `tx`, because it has its own transaction.
            key: The client's idempotency key. A later request from the same caller with the same key gets the first
                one's result or `RejectedError`, and the handler does not run. Any other error leaves the key unused.
                Keys are kept for `IDEMPOTENCY_KEY_RETENTION_DAYS`, or longer with `keep_keys`. With None, every call
                runs the handler.
            fingerprint: The content that must be equal in requests with one key: a payload, or a tuple of payloads and
                plain values. Defaults to the request. Pass it if the request has parts that differ between retries,
                such as a new id. With a key from `IdempotencyKey`, the same HTTP request always counts as a retry.
                Unless this argument matches, the host, the declared headers and the scopes are compared too.
                The claims that the first request has read are always compared.

        Raises:
            IdempotencyKeyReusedError: If the key was used with a different request.
            RequestInProgressError: With `refuse_concurrent`, if this process is still handling the key's first request.
            UnavailableError: If nothing was committed. Retry.
            InDoubtError: If the outcome is unknown. Retry with the same key.
            RuntimeError: If the caller is inside a transaction. Write `await command.function(tx, request)` there.
            TypeError: If the request cannot be copied. Nothing has run.
            Exception: Whatever the handler raised. Its writes were discarded.
        """
        if arguments:
            name = name_of(self.function)
            raise TypeError(
                f"a command has its own transaction: write `await {name}(request, key=key)`. To run its handler in "
                f"your transaction instead, write `await {name}.function(tx, request)`"
            )

        result = await self.execute(request, key=key, fingerprint=fingerprint)
        return result.value

    async def execute(
        self, request: RequestT, *, key: str | None, fingerprint: object = None
    ) -> CommandResult[ResultT]:
        """Run the command, and also report whether the result is a replay. See `__call__`."""
        name = name_of(self.function)
        remedy = f"write `await {name}.function(tx, request)`, or run it after the commit with `tx.schedule`"
        forbid_inside_transaction(f"await the command {name}", remedy)

        with ensure_trace(f"command {self.name}"):
            # The caller may change its own object while the command waits.
            return await self._execute_once(copy_input(request), key, fingerprint)

    async def find_result(self, key: str) -> CommandResult[ResultT] | None:
        """Return the result that is stored for the current caller's idempotency key, or None. This runs nothing.

        The result of a request with a conflicting host, path, declared header, claim or set of scopes is not returned.

        Raises:
            RejectedError: If the stored result is a rejection.
        """
        records = await load_key_results(self._get_context(), callers_key(key))
        record = records.get(self.name)
        if record is None:
            return None

        is_other_request = with_circumstances([], key).conflicts_with(record.fingerprint)
        return None if is_other_request else self._replay(record)

    @property
    def request_codec(self) -> Codec[RequestT]:
        """The codec with which a timer stores a request. Raises `TypeError` if the request's type has none."""
        if not isinstance(self.request_type, type):
            raise TypeError(
                f"{self.name} can be scheduled only if its request is annotated with one class, or None"
            )
        return codec_for(self.request_type, keeps_unset=True)

    def prefetch(self, load: PrefetchFunction[RequestT]) -> PrefetchFunction[RequestT]:
        """Declare `async def load(tx, requests)`, which loads the rows of a whole group with one query.

        It works as `ActionHandler.prefetch` does.
        """
        check_handler(load, "tx", "requests")
        self._prefetch = load
        return load

    def keep_keys(
        self, hook: Callable[[Transaction, Sequence[ResultT]], Awaitable[Sequence[bool]]]
    ) -> Callable[[Transaction, Sequence[ResultT]], Awaitable[Sequence[bool]]]:
        """Declare a hook, `async def keep(tx, results)`, that keeps idempotency keys beyond the retention period.

        Use it if the command starts work that may stay unfinished for longer, so that a late retry does not start it
        again. The purge passes the stored results of a batch of expired keys, and the hook returns one bool for each:
        true keeps the key, and later purges ask again. The keys of rejected requests are purged without asking.
        A key is also kept if its result cannot be decoded, or makes the hook fail.
        """
        check_handler(hook, "tx", "results")

        async def keep(unit: UnitOfWork, payloads: Sequence[Payload[bytes]]) -> Sequence[bool]:
            results = [self._result_codec.decode(payload) for payload in payloads]
            work = partial(hook, Transaction(unit), results)
            with ensure_trace(f"purge keys of {self.name}"):
                invocation = Invocation(name_of(hook), work, self.timeout_seconds)
                return await run_handler(unit.context.settings, unit.connection, invocation)

        self._keep_keys = keep
        return hook

    def start(self, context: FrameworkContext) -> None:
        """Create the command's queue in a running service. The service calls this at startup."""
        context.get(self._create_executor)
        context.get(start_key_purge)
        declare_timers(context, self)
        if self._keep_keys is not None:
            context.get(KeyPurge).hooks[self.name] = self._keep_keys

    async def _execute_once(
        self, request: RequestT, key: str | None, fingerprint: object
    ) -> CommandResult[ResultT]:
        if key is None:
            return await self._submit(_CommandRequest(request))

        compared = request if fingerprint is None else fingerprint
        content = fingerprint_of(compared, declared=self.request_type)
        content = with_client_request(content, key, self.name, is_explicit=fingerprint is not None)
        key = callers_key(key)
        claim_request = key_claim_request(key, self.name, content)

        if self._refuse_concurrent and key in self._in_progress:
            return await self._answer_concurrent(key, content)

        async with self._key_locks.hold(key):
            self._in_progress[key] = claim_request
            try:
                return await self._submit(_CommandRequest(request, key, claim_request))
            finally:
                del self._in_progress[key]

    async def _answer_concurrent(self, key: str, content: Fingerprint) -> CommandResult[ResultT]:
        """Answer a request whose key this process is handling. The request in progress may itself be a replay."""
        in_progress = self._in_progress[key].fingerprint.stored
        report_command(is_replay=True)

        records = await load_key_results(self._get_context(), key)
        record = records.get(self.name)
        if not content.matches(record.fingerprint if record else in_progress):
            raise key_reused_error()
        if record is None:
            raise RequestInProgressError(
                "a request with this Idempotency-Key is still in progress; retry later"
            )
        return self._replay(record)

    def _replay(self, record: _KeyResult) -> CommandResult[ResultT]:
        value = cast(ResultT, to_result(record.result, self._result_codec))
        return CommandResult(value, replayed=True)

    async def _submit(self, queued: _CommandRequest) -> CommandResult[ResultT]:
        executor = self._get_context().get(self._create_executor)
        try:
            key = self._ordering_key(copy_input(queued.request)) if self._ordering_key else None
            outcome = await executor.submit(queued, key=key)
        finally:
            report_command(is_replay=queued.is_replay)

        value = cast(ResultT, to_result(outcome, self._result_codec))
        return CommandResult(value, queued.is_replay)

    def _create_executor(self, context: FrameworkContext) -> Executor[_CommandRequest, Outcome]:
        linger = context.get(self._create_cohorts).linger_seconds
        return Executor(
            context, self.name, self._run, group_commit=self._group_commit, linger=linger
        )

    def _create_cohorts(self, context: FrameworkContext) -> CohortScheduler:
        return CohortScheduler(
            context.clock.monotonic,
            lambda: context.membership.size,
            lambda: context.get(self._create_executor).recheck_linger(),
        )

    async def _run(self, unit: UnitOfWork, requests: Sequence[_CommandRequest]) -> list[Outcome]:
        if unit.group_timing is not None:
            cohorts = unit.context.get(self._create_cohorts)
            unit.cache[CohortScheduler] = cohorts
            monotonic = unit.context.clock.monotonic
            started_at = monotonic()
            unit.after_commit(lambda: cohorts.record_batch_duration(monotonic() - started_at))

        load = partial(self._load, unit) if self._prefetch else None
        outcomes = await run_once(unit, requests, partial(self._plan, unit), load)
        return list(outcomes.values())

    async def _load(self, unit: UnitOfWork, group: Sequence[_CommandRequest]) -> object:
        requests = [copy_input(queued.request) for queued in group]
        return await self._prefetch(Transaction(unit), requests) if self._prefetch else None

    async def _plan(
        self, unit: UnitOfWork, verdicts: Mapping[_CommandRequest, BarrierVerdict]
    ) -> dict[_CommandRequest, NewInvocation | Outcome]:
        plans: dict[_CommandRequest, NewInvocation | Outcome] = {}
        for queued, verdict in verdicts.items():
            known = known_result(verdict)
            queued.is_replay = known is not None

            work = partial(self._invoke, unit, queued)
            invocation = Invocation(
                name_of(self.function), work, self.timeout_seconds, queued.variables
            )
            plans[queued] = known or NewInvocation(invocation)
        return plans

    async def _invoke(self, unit: UnitOfWork, queued: _CommandRequest) -> StoredResult:
        tx = Transaction(unit, queued.key, self.name, is_anonymous=True)
        result = await self.function(tx, copy_input(queued.request))
        return encode_result(name_of(self.function), result, self._result_codec)


def key_transaction_id(key: str) -> str:
    """Return the transaction id under which a client's idempotency key is recorded."""
    return CLIENT_KEY_PREFIX + key


def key_claim_request(key: str, operation: str, fingerprint: Fingerprint) -> BarrierClaimRequest:
    """Build the claim of a client's idempotency key. Each operation has its own keys."""
    barrier_key = BarrierKey(key_transaction_id(key), operation, Operation.DO)
    return BarrierClaimRequest(check_key(barrier_key), fingerprint)


async def bind_key(
    context: FrameworkContext, key: str, operation: str, fingerprint: Fingerprint
) -> None:
    """Record which request an idempotency key belongs to, for a request that its transaction id makes idempotent.

    Raises:
        IdempotencyKeyReusedError: If the key is already bound to a different request.
    """
    claim = key_claim_request(key, operation, fingerprint)
    binding = BarrierClaimRequest(claim.key, claim.fingerprint, NO_EFFECT.encode())

    async with context.database.transaction() as connection:
        barrier = context.safeguards.get(PostgresBarrier)(connection)
        (verdict,) = await barrier.claim([binding])

    if isinstance(verdict, KeyReusedVerdict):
        raise key_reused_error()


async def is_request_recorded(context: FrameworkContext, key: ClientKey) -> bool:
    """Return whether a result is stored for the current caller's key, and for the HTTP request that carried it."""
    if not key.http_digest:
        return False

    records = await load_key_results(context, callers_key(key))
    fingerprint = with_circumstances([key.http_digest], key)
    return any(fingerprint.matches(record.fingerprint) for record in records.values())


async def load_key_results(context: FrameworkContext, key: str) -> dict[str, _KeyResult]:
    """Return the results that are stored under an idempotency key, by operation."""
    values = {"transaction_id": key_transaction_id(key)}
    async with context.database.read() as connection:
        rows = await connection.execute(SELECT_KEY_RESULTS, values)

    return {
        step: _KeyResult(fingerprint, StoredResult.decode(result))
        for step, fingerprint, result in rows
    }


def _request_type(handler: Callable[..., Any]) -> object:
    parameters = read_parameters(handler)
    return read_type(handler, parameters[1].name) if len(parameters) > 1 else None


def _result_codec(handler: Callable[..., Any]) -> Codec[Any]:
    result_type = read_type(handler, "return")
    if not isinstance(result_type, type):
        raise TypeError(
            f"{name_of(handler)} needs a return annotation, by which its result is stored for retries:"
            " None, or one Pydantic model, dataclass or protobuf message"
        )
    refuse_personal_data(result_type, f"the result of {name_of(handler)}")

    try:
        return codec_for(result_type)
    except TypeError as error:
        raise TypeError(
            f"the result of {name_of(handler)} is stored for retries: {error}"
        ) from error
