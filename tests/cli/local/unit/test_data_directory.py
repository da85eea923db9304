"""Tests of a local platform's data directory: its location, lock, state file and permissions."""

import json
import os
from pathlib import Path

import pytest

from dockyard.process.liveness import ProcessIdentity
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.local import state
from dockyard_cli.local.child_process import OsUser, check_reachable, find_blocking_directory
from dockyard_cli.local.platform_home import ROOT_HOME, PlatformHomeDirectory, homes_directory
from dockyard_cli.local.process_specs import check_secrets
from dockyard_cli.local.state import (
    PersistentPortsAndSecrets,
    RecordedPlatformState,
    RecordedProcessState,
)
from tests.cli.local.unit.full_disk_simulation import simulate_full_disk

PERSISTENT = PersistentPortsAndSecrets(
    port_offset=100,
    postgres_port=8210,
    postgres_password="hidden",
    role_passwords={"order": "hidden too"},
)
OTHER_USER = OsUser(uid=os.getuid() + 12345, gid=os.getgid() + 12345)


@pytest.fixture
def home(tmp_path: Path) -> PlatformHomeDirectory:
    directory = PlatformHomeDirectory(tmp_path / "home")
    directory.create()
    return directory


def test_default_home_for_root_is_under_var_lib() -> None:
    assert homes_directory({"XDG_STATE_HOME": "/somewhere"}, uid=0) == ROOT_HOME


def test_default_home_for_a_user_follows_xdg_state_home() -> None:
    assert homes_directory({"XDG_STATE_HOME": "/somewhere"}, uid=1000) == Path(
        "/somewhere/dockyard"
    )
    assert homes_directory({}, uid=1000) == Path.home() / ".local/state/dockyard"
    assert (
        homes_directory({"XDG_STATE_HOME": "relative"}, uid=1000)
        == Path.home() / ".local/state/dockyard"
    )


def test_home_with_missing_parent_raises_a_clear_error(tmp_path: Path) -> None:
    with pytest.raises(
        HostEnvironmentError,
        match="nowhere does not exist: create it, or choose another with --home",
    ):
        PlatformHomeDirectory(tmp_path / "nowhere" / "home").create()


def test_home_that_is_a_file_raises_a_clear_error(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    for path in (tmp_path / "file", tmp_path / "file" / "home"):
        with pytest.raises(
            HostEnvironmentError, match="is not a directory: choose another path with --home"
        ):
            PlatformHomeDirectory(path).create()
        with pytest.raises(
            HostEnvironmentError, match="is not a directory: choose another path with --home"
        ):
            state.load(PlatformHomeDirectory(path))


def test_home_lock_is_exclusive_until_released(home: PlatformHomeDirectory) -> None:
    with home.try_lock() as first:
        assert first
        with home.try_lock() as second:
            assert not second
    with home.try_lock() as third:
        assert third


def test_state_round_trips_and_is_readable_only_by_its_owner(home: PlatformHomeDirectory) -> None:
    saved = RecordedPlatformState(persistent=PERSISTENT, phase="up").with_process(
        "order", RecordedProcessState("ready", ProcessIdentity(17, "start time"), restarts=2)
    )
    state.save(home, saved)
    assert state.load(home) == saved
    assert home.state.stat().st_mode & 0o777 == 0o600
    assert [path.name for path in home.path.iterdir() if "state" in path.name] == ["state.json"]


def test_stopped_state_retains_passwords_and_clears_processes() -> None:
    stopped = (
        RecordedPlatformState(persistent=PERSISTENT, phase="up")
        .with_process("order", RecordedProcessState("ready"))
        .stopped()
    )
    assert stopped.persistent == PERSISTENT
    assert (stopped.phase, stopped.running, stopped.supervisor) == ("down", {}, None)


def test_repr_hides_secrets() -> None:
    text = repr(
        RecordedPlatformState(
            persistent=PERSISTENT,
            redis_url="redis://:hidden@h",
            database_urls={"order": "postgresql://u:hidden@h"},
        )
    )
    assert "hidden" not in text


def test_new_port_offset_resets_server_ports() -> None:
    assert PERSISTENT.at_offset(100) is PERSISTENT
    moved = PERSISTENT.at_offset(200)
    assert (moved.port_offset, moved.postgres_port, moved.postgres_password) == (200, 0, "hidden")


def test_new_home_has_empty_state(tmp_path: Path) -> None:
    assert state.load(PlatformHomeDirectory(tmp_path / "not yet")) == RecordedPlatformState()


def test_failed_save_preserves_previous_state_and_leaves_no_temp_file(
    home: PlatformHomeDirectory,
) -> None:
    state.save(home, RecordedPlatformState(persistent=PERSISTENT))
    with (
        simulate_full_disk(),
        pytest.raises(
            HostEnvironmentError, match=r"state.json cannot be written \(File too large\)"
        ),
    ):
        state.save(home, RecordedPlatformState())
    assert state.load(home) == RecordedPlatformState(persistent=PERSISTENT)
    assert list(home.path.glob("*.new")) == []


def test_corrupt_state_raises_a_clear_error(home: PlatformHomeDirectory) -> None:
    home.state.write_text(json.dumps({"format": "x"}))
    with pytest.raises(
        HostEnvironmentError,
        match=r"state.json is corrupt .* restore it, or choose another directory",
    ):
        state.load(home)


def test_data_without_passwords_raises_a_clear_error(home: PlatformHomeDirectory) -> None:
    home.postgres.mkdir()
    (home.postgres / "PG_VERSION").write_text("15\n")
    with pytest.raises(
        HostEnvironmentError, match=r"its passwords in .* are missing: restore that file"
    ):
        check_secrets(home, PersistentPortsAndSecrets())
    check_secrets(home, PERSISTENT)


def test_control_requests_round_trip(home: PlatformHomeDirectory) -> None:
    assert state.load_requests(home) == {}
    request = state.StopOrRestartRequest(
        serial=1, should_run=True, environ_once={"DOCKYARD_ORDER_FAILPOINT": "saga.started"}
    )
    state.save_requests(home, {"order": request})
    assert state.load_requests(home) == {"order": request}


def test_error_names_the_directory_that_blocks_the_server_user(tmp_path: Path) -> None:
    path = tmp_path / "open" / "closed" / "data"
    path.mkdir(parents=True)
    closed = tmp_path / "open" / "closed"
    closed.chmod(0o700)
    outermost = find_blocking_directory(path, OTHER_USER)
    assert outermost is not None and closed.is_relative_to(outermost)
    with pytest.raises(
        HostEnvironmentError, match=rf"cannot enter {outermost}: .* --home, or run `chmod"
    ):
        check_reachable(path, OTHER_USER)


def test_directory_access_follows_owner_group_and_other_bits(tmp_path: Path) -> None:
    info = tmp_path.stat()
    tmp_path.chmod(0o701)
    assert OTHER_USER.can_enter(tmp_path)
    assert OsUser(info.st_uid, OTHER_USER.gid).can_enter(tmp_path)
    assert not OsUser(OTHER_USER.uid, info.st_gid).can_enter(tmp_path)
    tmp_path.chmod(0o710)
    assert OsUser(OTHER_USER.uid, info.st_gid).can_enter(tmp_path)
    assert not OTHER_USER.can_enter(tmp_path)
    tmp_path.chmod(0o700)


def test_current_user_is_never_blocked(tmp_path: Path) -> None:
    tmp_path.chmod(0o700)
    assert find_blocking_directory(tmp_path / "data", None) is None


def test_state_of_a_newer_format_is_refused_and_not_called_corrupt(
    home: PlatformHomeDirectory,
) -> None:
    home.state.write_text(json.dumps({"format": state.FORMAT_VERSION + 1, "persistent": []}))
    with pytest.raises(
        HostEnvironmentError, match=r"state.json has format .* use the newer version that wrote it"
    ):
        state.load(home)


def test_state_keeps_its_passwords_if_the_recorded_system_lacks_a_field(
    home: PlatformHomeDirectory,
) -> None:
    system = {"name": "travel", "services": {"trips": {"name": "trips"}}}
    home.state.write_text(
        json.dumps({"system": system, "persistent": {"postgres_password": "kept"}})
    )
    assert state.load(home).persistent.postgres_password == "kept"
