"""The contract of an action, shared by the service that performs it and the coordinators that call it."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, overload

from dockyard.errors import check_timeout
from dockyard.payloads import Codec
from dockyard.personal_data import refuse_personal_data

# Names become step names, which must not contain dots or colons.
NAME_PATTERN = re.compile(r"[A-Za-z0-9_-]{1,64}")


class Action[RequestT, ResultT]:
    """The contract of an operation that a service performs as one step of a distributed transaction.

    Declare it in a module that both sides import. The participant implements it with `Service.action`, and a
    coordinator calls it with `Saga.step`. The same contract serves sagas, TCC and two-phase commit:

    ```python
    RESERVE_ROOM = Action("hotels", "reserve-room", request=RoomRequest, result=Reservation)
    ```

    Args:
        participant: The name of the service that performs the action. A coordinator finds its address under this name
            in `ServiceSettings.peers`.
        name: The name of the action, unique within the participant. It is stored in idempotency records and saga logs,
            so do not change it while distributed transactions are in flight.
        request: The type of the request: a protobuf message, Pydantic model, dataclass or msgspec struct.
        result: The type of the result, with the same choices. By default the action returns None.
        resource: The noun in the step names of TCC and two-phase commit, such as `room` in `hold-room`. Defaults to
            `name`.
        describe: Returns the text with which timelines show a result, such as "49.99 EUR". By default they list all its
            fields.
        timeout_seconds: How long the participant's handler may run. The participant and the steps of every coordinator
            derive their default timeouts from it. Set it for an action that may take more than 4 seconds.

    Attributes:
        request_codec: Converts requests to and from bytes and JSON.
        result_codec: Converts results to and from bytes and JSON.

    Raises:
        ValueError: If a name is not 1 to 64 letters, digits, hyphens and underscores.
        TypeError: If a type is not supported, or has a field whose values would not arrive unchanged, or
            if the result has a field that is marked as personal data.
    """

    @overload
    def __init__(
        self,
        participant: str,
        name: str,
        *,
        request: type[RequestT],
        result: type[ResultT],
        resource: str = "",
        describe: Callable[[ResultT], str] | None = None,
        timeout_seconds: float | None = None,
    ) -> None: ...

    @overload
    def __init__(
        self: Action[RequestT, None],
        participant: str,
        name: str,
        *,
        request: type[RequestT],
        resource: str = "",
        timeout_seconds: float | None = None,
    ) -> None: ...

    def __init__(
        self,
        participant: str,
        name: str,
        *,
        request: type[RequestT],
        result: Any = None,
        resource: str = "",
        describe: Callable[[ResultT], str] | None = None,
        timeout_seconds: float | None = None,
    ) -> None:
        check_timeout(timeout_seconds)
        self.timeout_seconds = timeout_seconds
        self.participant = _validate_name("participant", participant)
        self.name = _validate_name("name", name)
        self.resource = _validate_name("resource", resource or name)

        self.request_codec: Codec[RequestT] = Codec(request, keeps_unset=True)
        self.result_codec: Codec[ResultT] = Codec(result)
        refuse_personal_data(self.result_codec.type, f"the result of {name}")
        self._describe = describe

    def describe_result(self, result: ResultT) -> str:
        """Return the text with which timelines show a result. If `describe` fails, it lists the result's fields."""
        fields = format_fields(self.result_codec.to_json(result))
        try:
            return str(self._describe(result)) if self._describe else fields
        except Exception as error:  # noqa: BLE001  (an application's bug must not hide the timeline from an operator)
            return f"{fields}; `describe` raised {type(error).__name__}"

    def __repr__(self) -> str:
        return f"Action({self.participant!r}, {self.name!r})"


@dataclass(frozen=True, slots=True)
class ActionLabels:
    """The descriptions of an action in audit trails and timelines, such as the output of `dockyard tx show`.

    A label appears only if what it describes took place.

    Attributes:
        done: The action has taken effect, for example "room reserved".
        compensated: The action was compensated.
        held: The try phase of TCC has succeeded.
        prepared: The action is in a prepared transaction.
        confirmed: A hold was confirmed, or a prepared transaction committed.
        cancelled: A hold was cancelled.
        while_held: The period between the try phase and its confirm or cancel. Defaults to `held`.
        while_prepared: The period between a prepare and its commit or rollback.
    """

    done: str
    compensated: str
    held: str = "held"
    prepared: str = "prepared"
    confirmed: str = "confirmed"
    cancelled: str = "hold cancelled"
    while_held: str = ""
    while_prepared: str = "rows locked by a prepared transaction"


def format_fields(value: Any) -> str:
    """Format a value of JSON types for a timeline, such as "room: 12, guests: (Ada, Grace)"."""
    if isinstance(value, dict):
        fields = []
        for name, item in value.items():
            text = f"({format_fields(item)})" if isinstance(item, dict | list) else item
            fields.append(f"{name}: {text}")
        return ", ".join(fields)

    if isinstance(value, list):
        return ", ".join(map(format_fields, value))
    return "" if value is None else str(value)


def _validate_name(argument: str, value: str) -> str:
    if not NAME_PATTERN.fullmatch(value):
        raise ValueError(
            f"an action's {argument} must be 1 to 64 letters, digits, - and _, not {value!r}"
        )
    return value
