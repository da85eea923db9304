"""Tests that one slow, huge or invalid command on a gRPC stream does not change the outcome of the others."""

import asyncio
from typing import Any, cast

import pytest

from dockyard.errors import InDoubtError, RejectedError, UnknownContractError
from dockyard.grpc import multiplexer
from dockyard.grpc.streams import MAX_STREAMS
from dockyard.participant.action import Action
from dockyard.participant.grpc_commands import ActionDispatcher
from dockyard.v1 import participant_pb2
from tests.framework.participant.unit.echo_participant import (
    ECHO,
    ERRORS,
    HUGE,
    Hotels,
    Text,
    hotels,
)
from tests.support.participant_commands import make_command, send_batch, summarise
from tests.support.waiting import until

__all__ = ["hotels"]  # Fixtures.


@pytest.mark.parametrize("name", ERRORS)
async def test_odd_error_fails_only_its_own_command(hotels: Hotels, name: str) -> None:
    error = await hotels.send_among_others(name)
    assert (type(error), error.code) == ERRORS[name][1:]


async def test_huge_request_is_rejected_before_it_is_sent(hotels: Hotels) -> None:
    error = await hotels.send_among_others("huge-request", HUGE)
    assert (type(error), error.code, error.is_stored) == (RejectedError, "payload-too-large", False)
    assert "the request of echo" in error.message
    assert "huge-request" not in hotels.received


async def test_huge_result_is_in_doubt_because_its_action_took_effect(hotels: Hotels) -> None:
    error = await hotels.send_among_others("huge-result")
    assert (type(error), error.code) == (InDoubtError, "payload-too-large")
    assert "the result of echo" in error.message


async def test_many_large_commands_are_split_across_messages(hotels: Hotels) -> None:
    texts = [f"{number} {'x' * 100_000}" for number in range(128)]
    outcomes = await asyncio.gather(
        *(hotels.send(f"t{number}", text) for number, text in enumerate(texts))
    )
    assert [outcome == text for outcome, text in zip(outcomes, texts, strict=True)] == [True] * len(
        texts
    )


async def test_slow_commands_do_not_exhaust_the_stream_limit(
    hotels: Hotels, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(multiplexer, "STREAM_LIFETIME_SECONDS", 0.0)
    slow, fast = [], []
    async with asyncio.TaskGroup() as group:
        for number in range(MAX_STREAMS + 2):
            slow.append(group.create_task(hotels.send(f"slow-{number}")))
            fast.append(await hotels.send(f"fast-{number}"))
        hotels.release.set()
    assert {*fast, *(task.result() for task in slow)} == {"ok"}


async def test_slow_command_of_a_unary_batch_keeps_running(hotels: Hotels) -> None:
    (result,) = await send_batch(hotels.channel, make_command(ECHO, Text("ok"), "slow"))
    assert summarise(result) == "fault request-in-progress"
    hotels.release.set()

    async def has_finished() -> bool:
        return hotels.finished == ["slow"]

    await until(has_finished)


async def test_missing_compensation_is_logged_once_per_action(
    caplog: pytest.LogCaptureFixture,
) -> None:
    class RuntimeWithoutCompensations:
        def get_action(self, name: str) -> Action[Text, Text]:
            return ECHO

        def require_public(self, name: str) -> None: ...

        def require_compensation(self, name: str) -> None:
            raise UnknownContractError(f"no compensation for {name}")

    dispatcher = ActionDispatcher(cast(Any, RuntimeWithoutCompensations()))
    for action in ("first", "first", "second"):
        with pytest.raises(UnknownContractError):
            await dispatcher.execute(
                participant_pb2.Command(
                    action=action, operation=participant_pb2.OPERATION_UNDO, needs_compensation=True
                )
            )
    logged = [(record.levelname, vars(record)["action"]) for record in caplog.records]
    assert logged == [("ERROR", "first"), ("ERROR", "second")]
