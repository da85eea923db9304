"""A participant in another process: while it works on some commands, the next ones collect."""

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import msgspec

from dockyard_contracts.participant.v1 import participant_pb2
from libs.edge.grpc_multiplexer import StreamLostError, StreamMultiplexer
from libs.kernel.errors import DockyardError, InDoubtError, LockTimeoutError, RejectedError, UnavailableError
from libs.participant.barrier import ExecutionMode, Operation
from libs.participant.grpc_commands import MODES_FROM_PROTO, OPERATIONS_FROM_PROTO
from libs.resilience.call_policy import CallPolicy
from libs.resilience.deadline import Deadline
from libs.resilience.service_client import ServiceClient
from libs.runtime.batching import Batcher, BatchHandler, ResultPendingError
from libs.runtime.clock import Clock
from libs.saga.definition import Command
from libs.saga.step_invoker import CommandContext
from libs.telemetry import metrics
from libs.telemetry.tracing import save_context

# A call never outlives this, whatever its commands' deadlines say.
CALL_TIMEOUT_SECONDS_MAX = 10.0
# Bounds one message to well below the server's size limit, and how long its neighbours wait for one answer.
COMMANDS_PER_CALL_MAX = 128
# Commands waiting for a call; beyond it the saga is told to come back later.
QUEUED_COMMANDS_MAX = 8192

# Calls that wait for rows: one for each prepare, one for all who want the same row.
LOCK_WAIT_CALLS_MAX = 64
# The share of a prepare's time in which it may be voted yes; the rest is for the answer's way. A yes that nobody hears
# keeps its rows from everybody until it is asked for again.
VOTE_DEADLINE_FRACTION = 0.9

OPERATIONS_TO_PROTO = {operation: proto_value for proto_value, operation in OPERATIONS_FROM_PROTO.items()}
MODES_TO_PROTO = {mode: proto_value for proto_value, mode in MODES_FROM_PROTO.items()}


@dataclass(frozen=True, slots=True)
class ParticipantContract:
    """How one participant is spoken to: its service's stub, its messages, and what each operation puts into them.

    `says` answers the fields of a command besides its context; `trail` asks what was done for a transaction.
    """

    stub: Callable[..., Any]
    request: type
    stream_request: type
    command: type
    trail: type
    field_builders: Mapping[Operation, Callable[[Any], Mapping[str, Any]]]


CommandOutcome = dict[str, str] | DockyardError
"""What the saga's log keeps of an answer, or why there is none."""
SendCommands = Callable[[Sequence[Any], float], Awaitable[Sequence[Any]]]


class _PendingCommand(msgspec.Struct, frozen=True):
    """A command on its way, and until when its caller listens."""

    message: Any
    deadline: Deadline


class RemoteParticipant:
    """A participant behind its stream of commands. Raises Refused, Unavailable or InDoubt for each command on its own.

    What takes something and what ends something (confirms, undoes) have streams of their own: who waits for a lock must
    not keep back who releases it, nor may a breaker. In both, a command that would have to wait is told so, and is
    asked again apart from the others, together with those who wait for the same row.

    What is prepared keeps rows from everybody: its commit, or its roll-back, waits for no call that is under way.
    """

    def __init__(
        self,
        policy: CallPolicy,
        contract: ParticipantContract,
        call: SendCommands,
        clock: Clock,
        calls_in_flight_max: int,
    ) -> None:
        self.name = name = policy.peer
        self._policy = policy
        self._contract = contract
        self._call = call
        self._clock = clock
        self._action_batcher = self._create_batcher(f"call {name}", self._execute_with_breaker, calls_in_flight_max)
        self._completion_batcher = self._create_batcher(
            f"call {name} to finish", self._execute_with_retries, calls_in_flight_max
        )
        self._decision_batcher = self._create_batcher(
            f"call {name} to decide", self._execute_with_retries, LOCK_WAIT_CALLS_MAX
        )
        # A prepare may wait for locks that another order keeps until its own commit: it must not hold that up.
        self._prepare_batcher: Batcher[_PendingCommand, dict[str, str]] = Batcher(
            f"call {name} to prepare",
            self._prepare,
            batch_size_max=1,
            queue_size_max=QUEUED_COMMANDS_MAX,
            in_flight_max=LOCK_WAIT_CALLS_MAX,
            key=_batch_key,
            monotonic=clock.monotonic,
        )

    def _create_batcher(
        self, name: str, execute: BatchHandler[_PendingCommand, dict[str, str]], in_flight_max: int
    ) -> Batcher[_PendingCommand, dict[str, str]]:
        return Batcher(
            name,
            execute,
            batch_size_max=COMMANDS_PER_CALL_MAX,
            queue_size_max=QUEUED_COMMANDS_MAX,
            in_flight_max=in_flight_max,
            key=_batch_key,
            blocked_handler=self._execute_waiting_for_locks,
            blocked_in_flight_max=LOCK_WAIT_CALLS_MAX,
            monotonic=self._clock.monotonic,
        )

    async def drain(self) -> None:
        for batcher in (self._action_batcher, self._prepare_batcher, self._completion_batcher, self._decision_batcher):
            await batcher.drain()

    async def execute(self, command: Command, context: CommandContext) -> dict[str, str]:
        trace_context = save_context()
        message = self._contract.command(
            context=participant_pb2.CommandContext(
                transaction_id=command.transaction_id,
                step=command.name,
                operation=OPERATIONS_TO_PROTO[command.operation],
                attempt=context.attempt,
                mode=MODES_TO_PROTO[command.mode],
                traceparent=trace_context.get("traceparent", ""),
                tracestate=trace_context.get("tracestate", ""),
                baggage=trace_context.get("baggage", ""),
            ),
            **self._contract.field_builders[command.operation](command.body),
        )
        return await self._select_batcher(command).submit(
            _PendingCommand(message, context.deadline), deadline=context.deadline.at
        )

    def _select_batcher(self, command: Command) -> Batcher[_PendingCommand, dict[str, str]]:
        if command.mode is ExecutionMode.PREPARE:
            return self._prepare_batcher if command.operation is Operation.DO else self._decision_batcher
        return self._action_batcher if command.operation is Operation.DO else self._completion_batcher

    async def _execute_with_breaker(self, commands: Sequence[_PendingCommand]) -> Sequence[CommandOutcome]:
        return await self._policy.attempt(lambda: self._execute_with_retries(commands))

    async def _execute_with_retries(self, commands: Sequence[_PendingCommand]) -> Sequence[CommandOutcome]:
        """One of the participant's processes may stand still: the others have the same barrier."""
        attempts = 0

        def execute() -> Awaitable[Sequence[CommandOutcome]]:
            nonlocal attempts
            attempts += 1
            return self._execute(commands)

        outcomes = await self._policy.command(execute)
        return outcomes if attempts == 1 else _mark_in_doubt(outcomes, InDoubtError("another process may have had it"))

    async def _execute_waiting_for_locks(self, commands: Sequence[_PendingCommand]) -> Sequence[CommandOutcome]:
        """Without the breaker: that others keep a lock for long does not mean that the participant fails."""
        for command in commands:
            command.message.context.wait_for_locks = True
        return await self._execute(commands)

    async def _prepare(self, commands: Sequence[_PendingCommand]) -> Sequence[CommandOutcome]:
        return await self._execute(commands, VOTE_DEADLINE_FRACTION)

    async def _execute(
        self, commands: Sequence[_PendingCommand], deadline_fraction: float = 1.0
    ) -> Sequence[CommandOutcome]:
        """A call lasts as long as the last of its commands; each of them says how long its own caller listens, or the
        share of it in which it may be had.
        """
        try:
            return await self._send(commands, deadline_fraction)
        except StreamLostError as stream_error:
            # Another process may have them: who had them already answers the same again.
            try:
                return _mark_in_doubt(await self._send(commands, deadline_fraction), stream_error)
            except UnavailableError as error:
                raise stream_error from error

    async def _send(self, commands: Sequence[_PendingCommand], deadline_fraction: float) -> Sequence[CommandOutcome]:
        now = self._clock.monotonic()
        remaining_seconds = [command.deadline.remaining_seconds(now) for command in commands]
        for command, seconds in zip(commands, remaining_seconds, strict=True):
            command.message.context.time_left_ms = max(round(seconds * deadline_fraction * 1000), 1)
        results = await self._call(
            [command.message for command in commands], min(max(remaining_seconds), CALL_TIMEOUT_SECONDS_MAX)
        )
        return [
            _to_pending_result(result) if isinstance(result, asyncio.Future) else _parse_result(result)
            for result in results
        ]


def _batch_key(command: _PendingCommand) -> Hashable:
    return command.message.context.transaction_id, command.message.context.step


def _mark_in_doubt(outcomes: Sequence[CommandOutcome], in_doubt_error: InDoubtError) -> Sequence[CommandOutcome]:
    """What comes of commands that somebody else may have had before: who did nothing now speaks for himself alone."""

    def convert(outcome: CommandOutcome) -> CommandOutcome:
        return in_doubt_error if isinstance(outcome, UnavailableError) else outcome

    return [
        _map_pending_result(outcome, convert) if isinstance(outcome, ResultPendingError) else convert(outcome)
        for outcome in outcomes
    ]


def _to_pending_result(result: "asyncio.Future[Any]") -> ResultPendingError:
    """The outcome of a command that is answered later."""
    outcome: asyncio.Future[CommandOutcome] = asyncio.get_running_loop().create_future()

    def on_done(_: object) -> None:
        error = result.exception()
        assert error is None or isinstance(error, DockyardError), "an exchange raises no others"
        outcome.set_result(error or _parse_result(result.result()))

    result.add_done_callback(on_done)
    return ResultPendingError(outcome)


def _map_pending_result(
    pending: ResultPendingError, transform: Callable[[CommandOutcome], CommandOutcome]
) -> ResultPendingError:
    outcome: asyncio.Future[CommandOutcome] = asyncio.get_running_loop().create_future()
    pending.outcome.add_done_callback(lambda future: outcome.set_result(transform(future.result())))
    return ResultPendingError(outcome)


def _parse_result(result: Any) -> CommandOutcome:
    kind = result.WhichOneof("result")
    match kind:
        case "rejected":
            rejection = result.rejected
            return RejectedError(rejection.message, code=rejection.code, details=dict(rejection.details))
        case "fault":
            return _parse_fault(result.fault)
        case None:
            return InDoubtError("the participant sent an empty result", code="empty-result")
        case _:
            return _summarise_result(getattr(result, kind))


def _summarise_result(result: Any) -> dict[str, str]:
    """What the saga's log keeps of an answer, for its timeline and for people: the names in it."""
    if not result.ByteSize():
        return {"nothing": "was there"}
    return {field.name: value for field, value in result.ListFields() if isinstance(value, str)}


def _parse_fault(fault: participant_pb2.Fault) -> DockyardError:
    if fault.code == LockTimeoutError.default_code:
        return LockTimeoutError(fault.message, details={"row": fault.waits_for} if fault.waits_for else {})
    error_type = UnavailableError if fault.kind == participant_pb2.FAULT_KIND_UNAVAILABLE else InDoubtError
    return error_type(fault.message, code=fault.code, retry_after_seconds=fault.retry_after_ms / 1000 or None)


def create_remote_participant(
    peer: ServiceClient, contract: ParticipantContract, clock: Clock, calls_in_flight_max: int
) -> RemoteParticipant:
    """The participant behind this peer."""
    return RemoteParticipant(peer.policy, contract, _StreamPair(peer, contract, clock).send, clock, calls_in_flight_max)


class _StreamPair:
    """To a participant: a stream for what takes something, and one for what ends something."""

    def __init__(self, peer: ServiceClient, contract: ParticipantContract, clock: Clock) -> None:
        stub = peer.stub(contract.stub)
        self._clock = clock
        self._skew = metrics.CLOCK_SKEW_SECONDS.labels(peer.name)
        self._action_stream, self._completion_stream = (
            StreamMultiplexer(stub.Execute, contract.stream_request) for _ in range(2)
        )

    async def send(self, commands: Sequence[Any], timeout_seconds: float) -> Sequence[Any]:
        sent_at_ms = self._clock.unix_ms()
        is_action = commands[0].context.operation == participant_pb2.OPERATION_DO
        results, responded_at_ms = await (self._action_stream if is_action else self._completion_stream).execute(
            commands, timeout_seconds
        )
        if responded_at_ms:
            midpoint_ms = (sent_at_ms + self._clock.unix_ms()) / 2
            self._skew.set((responded_at_ms - midpoint_ms) / 1000)
        return results
