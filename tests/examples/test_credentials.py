"""Tests of the credentials that `dockyard.testing` sends, on a participant that no service calls."""

from collections.abc import Iterator

import pytest
from pydantic import BaseModel

from dockyard import Action
from dockyard.service.failpoint_api import FAILPOINT_PATH
from dockyard.testing.action_client import DO, ActionClient
from dockyard.testing.running_system import RunningSystem, run_system
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.system import System
from tests.examples.travel_copy import copy_travel
from tests.postgres_servers import server_directory


class Rooms(BaseModel):
    hotel_id: str
    rooms: int


RESERVE_ROOMS = Action("hotels", "reserve-rooms", request=Rooms, result=Rooms)


@pytest.fixture(scope="module")
def hotels() -> Iterator[RunningSystem]:
    with server_directory() as directory:
        description = copy_travel(directory) / "dockyard.toml"
        description.write_text('[services.hotels]\nsettings = {auth_issuer = "https://login.example"}')
        with run_system(System.load(description)) as system:
            yield system


def test_commands_reach_a_participant_without_callers(hotels: RunningSystem) -> None:
    with ActionClient(hotels, RESERVE_ROOMS) as client:
        command = client.begin(Rooms(hotel_id="unknown", rooms=1), is_tcc=False).build_command(DO)
        assert client.execute(command).rejection.code == "no-rooms"


def test_a_refused_command_fails_the_test(hotels: RunningSystem, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(LocalPlatform, "peer_metadata", lambda *_: (("authorization", "Bearer wrong"),))
    refusal = pytest.raises(pytest.fail.Exception, match="hotels refused the command: UNAUTHENTICATED")
    with refusal, ActionClient(hotels, RESERVE_ROOMS) as client:
        client.begin(Rooms(hotel_id="unknown", rooms=1), is_tcc=False)(DO)


def test_an_admin_client_is_an_operator_by_default(hotels: RunningSystem, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKYARD_TOKEN", "of-another-system")
    operator = hotels.http("hotels", admin=True)
    user, anonymous = hotels.http("hotels", admin=True, scopes=[]), hotels.http("hotels", admin=True, user=None)
    assert operator.put(FAILPOINT_PATH, params={"names": ""}).is_success
    assert [client.put(FAILPOINT_PATH).status_code for client in (user, anonymous)] == [403, 401]
