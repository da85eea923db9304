"""A participant in another process: while it works on some commands, the next ones collect."""

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import msgspec

from dockyard_contracts.participant.v1 import participant_pb2
from libs.edge.grpc_exchange import Exchange, StreamLost
from libs.kernel.errors import DockyardError, InDoubt, Locked, Refused, Unavailable
from libs.participant.barrier import ExecutionMode, Operation
from libs.participant.wire import MANNERS, OPERATIONS
from libs.resilience.call_policy import CallPolicy
from libs.resilience.deadline import Deadline
from libs.resilience.peer import Peer
from libs.runtime.batching import Batcher, Coming, Handle
from libs.runtime.clock import Clock
from libs.saga.calls import CommandContext
from libs.saga.definition import Command
from libs.telemetry import metrics
from libs.telemetry.tracing import save_context

# A call never outlives this, whatever its commands' deadlines say.
CALL_SECONDS_MAX = 10.0
# Bounds one message to well below the server's size limit, and how long its neighbours wait for one answer.
COMMANDS_PER_CALL_MAX = 128
# Commands waiting for a call; beyond it the saga is told to come back later.
COMMANDS_WAITING_MAX = 8192

# Calls that wait for rows: one for each prepare, one for all who want the same row.
WAITING_CALLS_IN_FLIGHT_MAX = 64
# The share of a prepare's time in which it may be voted yes; the rest is for the answer's way. A yes that nobody hears
# keeps its rows from everybody until it is asked for again.
VOTING_SHARE = 0.9

SPOKEN_OPERATIONS = {operation: spoken for spoken, operation in OPERATIONS.items()}
SPOKEN_MANNERS = {mode: spoken for spoken, mode in MANNERS.items()}


@dataclass(frozen=True, slots=True)
class Contract:
    """How one participant is spoken to: its service's stub, its messages, and what each operation puts into them.

    `says` answers the fields of a command besides its context; `trail` asks what was done for a transaction.
    """

    stub: Callable[..., Any]
    request: type
    stream_request: type
    command: type
    trail: type
    says: Mapping[Operation, Callable[[Any], Mapping[str, Any]]]


Kept = dict[str, str] | DockyardError
"""What the saga's log keeps of an answer, or why there is none."""
Call = Callable[[Sequence[Any], float], Awaitable[Sequence[Any]]]


class _Sent(msgspec.Struct, frozen=True):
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
        contract: Contract,
        call: Call,
        clock: Clock,
        calls_in_flight_max: int,
    ) -> None:
        self.name = name = policy.peer
        self._policy = policy
        self._contract = contract
        self._call = call
        self._clock = clock
        self._taking = self._lane(f"call {name}", self._take, calls_in_flight_max)
        self._ending = self._lane(f"call {name} to finish", self._persist, calls_in_flight_max)
        self._deciding = self._lane(f"call {name} to decide", self._persist, WAITING_CALLS_IN_FLIGHT_MAX)
        # A prepare may wait for locks that another order keeps until its own commit: it must not hold that up.
        self._preparing: Batcher[_Sent, dict[str, str]] = Batcher(
            f"call {name} to prepare",
            self._prepare,
            batch_rows_max=1,
            queue_rows_max=COMMANDS_WAITING_MAX,
            in_flight_max=WAITING_CALLS_IN_FLIGHT_MAX,
            key=_effect_key,
            monotonic=clock.monotonic,
        )

    def _lane(
        self, name: str, execute: Handle[_Sent, dict[str, str]], in_flight_max: int
    ) -> Batcher[_Sent, dict[str, str]]:
        return Batcher(
            name,
            execute,
            batch_rows_max=COMMANDS_PER_CALL_MAX,
            queue_rows_max=COMMANDS_WAITING_MAX,
            in_flight_max=in_flight_max,
            key=_effect_key,
            aside=self._wait,
            aside_in_flight_max=WAITING_CALLS_IN_FLIGHT_MAX,
            monotonic=self._clock.monotonic,
        )

    async def drain(self) -> None:
        for lane in (self._taking, self._preparing, self._ending, self._deciding):
            await lane.drain()

    async def execute(self, command: Command, context: CommandContext) -> dict[str, str]:
        trace_context = save_context()
        message = self._contract.command(
            context=participant_pb2.CommandContext(
                transaction_id=command.transaction_id,
                step=command.name,
                operation=SPOKEN_OPERATIONS[command.operation],
                attempt=context.attempt,
                mode=SPOKEN_MANNERS[command.mode],
                traceparent=trace_context.get("traceparent", ""),
                tracestate=trace_context.get("tracestate", ""),
                baggage=trace_context.get("baggage", ""),
            ),
            **self._contract.says[command.operation](command.body),
        )
        return await self._lane_of(command).submit(_Sent(message, context.deadline), until=context.deadline.at)

    def _lane_of(self, command: Command) -> Batcher[_Sent, dict[str, str]]:
        if command.mode is ExecutionMode.PREPARE:
            return self._preparing if command.operation is Operation.DO else self._deciding
        return self._taking if command.operation is Operation.DO else self._ending

    async def _take(self, commands: Sequence[_Sent]) -> Sequence[Kept]:
        return await self._policy.attempt(lambda: self._persist(commands))

    async def _persist(self, commands: Sequence[_Sent]) -> Sequence[Kept]:
        """One of the participant's processes may stand still: the others have the same barrier."""
        tries = 0

        def execute() -> Awaitable[Sequence[Kept]]:
            nonlocal tries
            tries += 1
            return self._execute(commands)

        outcomes = await self._policy.command(execute)
        return outcomes if tries == 1 else _in_doubt(outcomes, InDoubt("another process may have had it"))

    async def _wait(self, commands: Sequence[_Sent]) -> Sequence[Kept]:
        """Without the breaker: that others keep a lock for long does not mean that the participant fails."""
        for command in commands:
            command.message.context.wait_for_locks = True
        return await self._execute(commands)

    async def _prepare(self, commands: Sequence[_Sent]) -> Sequence[Kept]:
        return await self._execute(commands, VOTING_SHARE)

    async def _execute(self, commands: Sequence[_Sent], share: float = 1.0) -> Sequence[Kept]:
        """A call lasts as long as the last of its commands; each of them says how long its own caller listens, or the
        share of it in which it may be had.
        """
        try:
            return await self._ask(commands, share)
        except StreamLost as lost:
            # Another process may have them: who had them already answers the same again.
            try:
                return _in_doubt(await self._ask(commands, share), lost)
            except Unavailable as error:
                raise lost from error

    async def _ask(self, commands: Sequence[_Sent], share: float) -> Sequence[Kept]:
        now = self._clock.monotonic()
        left = [command.deadline.remaining_seconds(now) for command in commands]
        for command, seconds in zip(commands, left, strict=True):
            command.message.context.time_left_ms = max(round(seconds * share * 1000), 1)
        results = await self._call([command.message for command in commands], min(max(left), CALL_SECONDS_MAX))
        return [_coming(one) if isinstance(one, asyncio.Future) else _outcome(one) for one in results]


def _effect_key(command: _Sent) -> Hashable:
    return command.message.context.transaction_id, command.message.context.step


def _in_doubt(outcomes: Sequence[Kept], doubt: InDoubt) -> Sequence[Kept]:
    """What comes of commands that somebody else may have had before: who did nothing now speaks for himself alone."""

    def doubtful(outcome: Kept) -> Kept:
        return doubt if isinstance(outcome, Unavailable) else outcome

    return [_then(one, doubtful) if isinstance(one, Coming) else doubtful(one) for one in outcomes]


def _coming(result: "asyncio.Future[Any]") -> Coming:
    """The outcome of a command that is answered later."""
    outcome: asyncio.Future[Kept] = asyncio.get_running_loop().create_future()

    def came(_: object) -> None:
        error = result.exception()
        assert error is None or isinstance(error, DockyardError), "an exchange raises no others"
        outcome.set_result(error or _outcome(result.result()))

    result.add_done_callback(came)
    return Coming(outcome)


def _then(coming: Coming, meant: Callable[[Kept], Kept]) -> Coming:
    outcome: asyncio.Future[Kept] = asyncio.get_running_loop().create_future()
    coming.outcome.add_done_callback(lambda came: outcome.set_result(meant(came.result())))
    return Coming(outcome)


def _outcome(result: Any) -> Kept:
    kind = result.WhichOneof("result")
    match kind:
        case "rejected":
            refusal = result.rejected
            return Refused(refusal.message, code=refusal.code, details=dict(refusal.details))
        case "fault":
            return _fault(result.fault)
        case None:
            return InDoubt("the participant sent an empty result", code="empty-result")
        case _:
            return _kept(getattr(result, kind))


def _kept(answer: Any) -> dict[str, str]:
    """What the saga's log keeps of an answer, for its timeline and for people: the names in it."""
    if not answer.ByteSize():
        return {"nothing": "was there"}
    return {field.name: value for field, value in answer.ListFields() if isinstance(value, str)}


def _fault(fault: participant_pb2.Fault) -> DockyardError:
    if fault.code == Locked.default_code:
        return Locked(fault.message, details={"row": fault.waits_for} if fault.waits_for else {})
    error = Unavailable if fault.kind == participant_pb2.FAULT_KIND_UNAVAILABLE else InDoubt
    return error(fault.message, code=fault.code, retry_after_seconds=fault.retry_after_ms / 1000 or None)


def remote_participant(peer: Peer, contract: Contract, clock: Clock, calls_in_flight_max: int) -> RemoteParticipant:
    """The participant behind this peer."""
    return RemoteParticipant(peer.policy, contract, _Lines(peer, contract, clock).ask, clock, calls_in_flight_max)


class _Lines:
    """To a participant: a stream for what takes something, and one for what ends something."""

    def __init__(self, peer: Peer, contract: Contract, clock: Clock) -> None:
        stub = peer.stub(contract.stub)
        self._clock = clock
        self._skew = metrics.CLOCK_SKEW_SECONDS.labels(peer.name)
        self._taking, self._ending = (Exchange(stub.Execute, contract.stream_request) for _ in range(2))

    async def ask(self, commands: Sequence[Any], seconds: float) -> Sequence[Any]:
        asked_at = self._clock.unix_ms()
        takes = commands[0].context.operation == participant_pb2.OPERATION_DO
        results, answered_at = await (self._taking if takes else self._ending).ask(commands, seconds)
        if answered_at:
            ours = (asked_at + self._clock.unix_ms()) / 2
            self._skew.set((answered_at - ours) / 1000)
        return results
