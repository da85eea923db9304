"""The steps that a `Saga` declares. Each kind builds the calls of its own action and compensation."""

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import Any, Generic, TypeVar, get_type_hints

from dockyard.core.execution_mode import ExecutionMode
from dockyard.participant.action import Action
from dockyard.participant.barrier import Operation
from dockyard.payloads import Codec
from dockyard.saga.calls import ExternalCall, LocalCall, Prefetch, RemoteCall, RunFactory
from dockyard.saga.definition import CommandFactory, InvalidSagaDefinitionError, RetryPolicy, StepKind
from dockyard.saga.run import SagaRun, SagaStep
from dockyard.transaction import Transaction

InputT = TypeVar("InputT")
ResultT = TypeVar("ResultT")

# The prefixes of the two steps into which TCC and two-phase commit split an action.
PHASE_PREFIXES = {ExecutionMode.RESERVE: ("hold", "confirm"), ExecutionMode.PREPARE: ("prepare", "commit")}


@dataclass(frozen=True, slots=True)
class StepOptions:
    """The position and the policies of a declared step. A `retry` of None selects the saga's default."""

    kind: StepKind
    group: str
    retry: RetryPolicy | None
    timeout_seconds: float
    needs_compensation: bool


class DeclaredStep(SagaStep[ResultT], ABC):
    """The base class of the steps in a saga's declaration."""

    def __init__(self, name: str, result_codec: Codec[ResultT], options: StepOptions) -> None:
        super().__init__(name, result_codec)
        self.options = options
        self.is_compiled = False

    @abstractmethod
    def build_calls(
        self, new_run: RunFactory, prefetch: Prefetch | None
    ) -> tuple[CommandFactory, CommandFactory | None]:
        """Return the call that performs the step, and the call that compensates it, if there is one."""

    def _check_new_compensation(self, existing: object) -> None:
        if self.is_compiled:
            raise InvalidSagaDefinitionError(f"declare the compensation of {self.name} before `service.coordinator`")
        if existing is not None:
            raise InvalidSagaDefinitionError(f"step {self.name} already has a compensation")
        if not self.options.needs_compensation:
            raise InvalidSagaDefinitionError(
                f"the compensation of {self.name} would never run: the step is not before the pivot,"
                " or has `compensate=False`"
            )


class ActionStep(DeclaredStep[ResultT]):
    """A step that calls a participant's action."""

    def __init__(
        self, action: Action[Any, ResultT], build_request: Callable[[Any], Any], name: str, options: StepOptions
    ) -> None:
        super().__init__(name or action.name, action.result_codec, options)
        self.action = action
        self.resource = name or action.resource
        self.build_request = build_request

    def name_in(self, mode: ExecutionMode) -> str:
        """Return the name of the step, or of its first phase in TCC or two-phase commit."""
        if mode is ExecutionMode.IMMEDIATE or not self.options.needs_compensation:
            return self.name
        return f"{PHASE_PREFIXES[mode][0]}-{self.resource}"

    def call(self, new_run: RunFactory, operation: Operation, mode: ExecutionMode) -> RemoteCall:
        """Return the call that performs, confirms or undoes the action in an execution mode."""
        build_request = self.build_request if operation is Operation.DO else None
        # A hold is cancelled and a prepared transaction is rolled back, so neither needs the compensation.
        takes_effect = operation is Operation.DO and mode is ExecutionMode.IMMEDIATE
        needs_compensation = takes_effect and self.options.needs_compensation
        return RemoteCall(new_run, self.action, self.name, operation, mode, build_request, needs_compensation)

    def build_calls(self, new_run: RunFactory, prefetch: Prefetch | None) -> tuple[RemoteCall, RemoteCall]:
        """Return the calls of the action and its compensation in a plain saga."""
        mode = ExecutionMode.IMMEDIATE
        return self.call(new_run, Operation.DO, mode), self.call(new_run, Operation.UNDO, mode)


class UndoStep(DeclaredStep[None]):
    """A step that compensates the call `key` that an earlier saga of the same transaction made."""

    def __init__(self, action: Action[Any, Any], key: str, name: str, options: StepOptions) -> None:
        super().__init__(name, Codec(None), options)
        self._action = action
        self._key = key

    def build_calls(self, new_run: RunFactory, prefetch: Prefetch | None) -> tuple[RemoteCall, None]:
        """Return the call of the action's compensation, which cannot be reversed."""
        return RemoteCall(new_run, self._action, self._key, Operation.UNDO, ExecutionMode.IMMEDIATE), None


class LocalStep(DeclaredStep[ResultT], Generic[InputT, ResultT]):
    """A saga step that runs in a transaction of the coordinator's own database. See `Saga.local`."""

    def __init__(
        self, function: Callable[[Transaction, SagaRun[InputT]], Awaitable[ResultT]], name: str, options: StepOptions
    ) -> None:
        super().__init__(name or step_name_of(function), _result_codec_of(function), options)
        self._function = function
        self._compensation: Callable[[Transaction, SagaRun[InputT], ResultT], Awaitable[None]] | None = None

    def compensate(self, function: Callable[[Transaction, SagaRun[InputT], ResultT], Awaitable[None]]) -> None:
        """Declare the compensation `(tx, run, result)`. It takes effect once, and only if the step has committed."""
        self._check_new_compensation(self._compensation)
        self._compensation = function

    def build_calls(self, new_run: RunFactory, prefetch: Prefetch | None) -> tuple[LocalCall, LocalCall | None]:
        """Return the calls of the step's function and of its compensation."""
        compensation = self._compensation

        async def do(tx: Transaction, run: SagaRun[InputT], _: None) -> Any:
            return self.result_codec.to_json(await self._function(tx, run))

        async def undo(tx: Transaction, run: SagaRun[InputT], result: Any) -> None:
            assert compensation is not None
            await compensation(tx, run, self.result_codec.from_json(result))

        call = partial(LocalCall, new_run, self.name, prefetch=prefetch, timeout_seconds=self.options.timeout_seconds)
        do_call = call(do, must_succeed=self.options.kind is StepKind.RETRIABLE)
        return do_call, call(undo, Operation.UNDO) if compensation else None


class ExternalStep(DeclaredStep[ResultT], Generic[InputT, ResultT]):
    """A saga step that calls an outside system, without a database transaction. See `Saga.external`."""

    def __init__(
        self, function: Callable[[SagaRun[InputT]], Awaitable[ResultT]], name: str, options: StepOptions
    ) -> None:
        super().__init__(name or step_name_of(function), _result_codec_of(function), options)
        self._function = function
        self._compensation: Callable[[SagaRun[InputT]], Awaitable[None]] | None = None

    def compensate(self, function: Callable[[SagaRun[InputT]], Awaitable[None]]) -> None:
        """Declare the compensation `(run)`. It may run more than once, and also if the step never took effect."""
        self._check_new_compensation(self._compensation)
        self._compensation = function

    def build_calls(self, new_run: RunFactory, prefetch: Prefetch | None) -> tuple[ExternalCall, ExternalCall | None]:
        """Return the calls of the step's function and of its compensation."""

        async def do(run: SagaRun[InputT]) -> Any:
            return self.result_codec.to_json(await self._function(run))

        undo_call = ExternalCall(new_run, self.name, self._compensation) if self._compensation else None
        return ExternalCall(new_run, self.name, do), undo_call


def step_name_of(function: Callable[..., Any]) -> str:
    """Return the default name of a function's step: `confirm_trip` becomes `confirm-trip`."""
    return function.__name__.replace("_", "-")


def _result_codec_of(function: Callable[..., Any]) -> Codec[Any]:
    try:
        return Codec(get_type_hints(function).get("return"))
    except TypeError as error:
        raise InvalidSagaDefinitionError(
            f"{function.__name__} must return None, a Pydantic model, a dataclass or a protobuf message"
        ) from error
