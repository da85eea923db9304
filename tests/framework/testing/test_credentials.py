"""Tests of the credentials and errors of `dockyard.testing`, on a participant that no service calls."""

import asyncio
import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from pydantic import BaseModel

from dockyard import Action, UnavailableError
from dockyard.process.failpoints import FAILPOINT_PATH
from dockyard.testing.action_client import DO, ActionClient
from dockyard.testing.running_system import RunningSystem, run_system
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.system import System
from tests.support.postgres_servers import server_directory
from tests.support.travel_copy import copy_travel


class Rooms(BaseModel):
    hotel_id: str
    rooms: int


RESERVE_ROOMS = Action("hotels", "reserve-rooms", request=Rooms, result=Rooms)


@pytest.fixture(scope="module")
def hotels() -> Iterator[RunningSystem]:
    with server_directory(prefer_memory=True) as directory:
        description = copy_travel(directory) / "dockyard.toml"
        with (description.parent / "hotels/main.py").open("a") as main:
            main.write(
                'import os; print("PEERS=" + os.getenv("DOCKYARD_HOTELS_PEERS", ""), flush=True)'
            )
        description.write_text(
            '[services.hotels]\nsettings = {auth_issuer = "https://login.example"}\n'
            'external_peers = {bank = "https://bank.example", maps = "https://maps.example"}'
        )
        with run_system(System.load(description)) as system:
            yield system


def test_commands_reach_a_participant_without_callers(hotels: RunningSystem) -> None:
    with ActionClient(hotels, RESERVE_ROOMS) as client:
        command = client.begin(Rooms(hotel_id="unknown", rooms=1), is_tcc=False).build_command(DO)
        assert client.execute(command).rejection.code == "no-rooms"


def test_a_refused_command_fails_the_test(
    hotels: RunningSystem, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        LocalPlatform, "peer_metadata", lambda *_: (("authorization", "Bearer wrong"),)
    )
    refusal = pytest.raises(
        pytest.fail.Exception, match="hotels refused the command: UNAUTHENTICATED"
    )
    with refusal, ActionClient(hotels, RESERVE_ROOMS) as client:
        client.begin(Rooms(hotel_id="unknown", rooms=1), is_tcc=False)(DO)


def test_an_admin_client_is_an_operator_by_default(
    hotels: RunningSystem, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DOCKYARD_TOKEN", "of-another-system")
    operator = hotels.http("hotels", admin=True)
    user, anonymous = (
        hotels.http("hotels", admin=True, scopes=[]),
        hotels.http("hotels", admin=True, user=None),
    )
    assert operator.put(FAILPOINT_PATH, params={"names": ""}).is_success
    assert [client.put(FAILPOINT_PATH).status_code for client in (user, anonymous)] == [403, 401]


async def test_an_async_test_is_told_how_to_call_the_system(hotels: RunningSystem) -> None:
    with pytest.raises(TypeError, match="`def` instead of `async def`"):
        hotels.wait_until_settled()
    await asyncio.to_thread(hotels.wait_until_settled)


def test_a_failed_restart_shows_its_reason(hotels: RunningSystem) -> None:
    assert hotels.platform.state.system is not None
    main = Path(hotels.platform.state.system.sources[0], "hotels/main.py")
    source = main.read_text()
    main.write_text('raise SystemExit("the steps have changed")')
    try:
        with pytest.raises(UnavailableError, match=r"has: .*the steps have changed"):
            hotels.platform.rolling_restart("hotels")
    finally:
        main.write_text(source)


def test_redirect_changes_one_peer_and_keeps_the_test_settings(hotels: RunningSystem) -> None:
    with pytest.raises(ValueError, match="has no bnak"):
        hotels.redirect("hotels", bnak="http://127.0.0.1:9")
    hotels.redirect("hotels", bank="http://127.0.0.1:9")
    peers = json.loads(
        hotels.platform.home.log("hotels").read_text().rpartition("PEERS=")[2].splitlines()[0]
    )
    assert peers == {"bank": "http://127.0.0.1:9", "maps": "https://maps.example"}
    assert hotels.http("hotels", admin=True).put(FAILPOINT_PATH, params={"names": ""}).is_success
