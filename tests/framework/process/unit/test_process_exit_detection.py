"""Tests of detecting that a process has exited, which works only within the same PID namespace."""

import subprocess
import sys

import pytest

from dockyard.process.liveness import current_process_name, has_exited

PRINT_NAME_SCRIPT = (
    "import dockyard.process.liveness as p; print(p.current_process_name(),flush=True); input()"
)
if sys.platform != "linux":
    pytest.skip("requires Linux: reads /proc", allow_module_level=True)


def test_killed_process_counts_as_exited_before_it_is_reaped() -> None:
    command = [sys.executable, "-c", PRINT_NAME_SCRIPT]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as child:
        assert child.stdout is not None
        name = child.stdout.readline().strip()
        assert not has_exited(name)
        child.kill()
        # The child is not reaped yet, so it remains a zombie.
        while not has_exited(name):
            pass
        child.wait()
        assert has_exited(name)


@pytest.mark.parametrize("name", ["", "elsewhere-1 1 x-1", "4026531836 1", "malformed"])
def test_process_in_another_namespace_is_not_assumed_exited(name: str) -> None:
    assert not has_exited(name)


def test_reused_pid_counts_as_a_different_process() -> None:
    namespace, pid, start_time = current_process_name().split(" ")
    assert has_exited(f"{namespace} {pid} {start_time}0")
