"""A service's process ends when it is asked to, and for what it cannot heal; then it says why."""

import os
import socket
import subprocess
import sys
from contextlib import ExitStack

import httpx
import pytest

from dockyard.local.ports import free_port
from dockyard.local.waiting import wait_until
from libs.runtime.clock import SystemClock
from tests.waiting import HANGS_SECONDS

# A service whose one loop ends as the test wants, and which asks itself to stop once the loop has ended often enough.
SERVICE = """
import asyncio, os, resource, signal, sys
from contextlib import asynccontextmanager
from pathlib import Path
from libs.runtime.migrate import SchemaMismatchError
from libs.edge.http import create_admin_app, create_app
from libs.edge.serve import Entrances, Process, main
from libs.runtime.settings import ServiceSettings
from fastapi import APIRouter

ended = 0
noted = []

async def finish():
    print("noted:", *noted, file=sys.stderr)

async def loop():
    global ended
    ended += 1
    if ended == 3:
        os.kill(os.getpid(), signal.SIGTERM)
    {loop}

@asynccontextmanager
async def build(settings):
    yield Entrances(create_app("lamp", "Lamps.", APIRouter()), create_admin_app("lamp"), loops=[loop], drain=[finish])

sys.exit(main(Process("lamp", ServiceSettings, Path(), build), []))
"""


def environ(port: int, **more: str) -> dict[str, str]:
    own = {
        "DATABASE_URL": "postgresql://nobody@127.0.0.1:1/",
        "HTTP_PORT": str(port),
        "ADMIN_HTTP_PORT": str(free_port()),
        **more,
    }
    return {**os.environ, **{f"DOCKYARD_SERVICE_{name}": value for name, value in own.items()}}


def serve(error: str, *, before: str = "true") -> "subprocess.CompletedProcess[str]":
    """Runs the service, whose loop ends with an error, after what the shell does before."""
    return run(f"raise {error}", before)


def run(loop: str, before: str = "true") -> "subprocess.CompletedProcess[str]":
    return subprocess.run(
        ["/bin/sh", "-c", f'{before} && exec "$0" -c "$1"', sys.executable, SERVICE.format(loop=loop)],
        env=environ(free_port()),
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )


@pytest.mark.parametrize(
    ("error", "code", "sentence"),
    [
        ("RuntimeError('TCPTransport closed')", 0, ""),
        ("SchemaMismatchError('the schema is old: migrate it')", 3, "lamp cannot start: the schema is old: migrate it"),
        ("MemoryError()", 1, "lamp cannot go on: it was refused memory; give it more, or less to do at once"),
    ],
)
def test_a_loop_ends_its_process_only_for_what_cannot_heal(error: str, code: int, sentence: str) -> None:
    done = serve(error)
    assert done.returncode == code, done.stderr
    said = [line for line in done.stderr.splitlines() if not line.startswith(("{", "noted:"))]
    assert said == ([sentence] if sentence else [])
    assert '"message":"stopped"' in done.stderr, "it ended gently"


def get(port: int, path: str) -> httpx.Response:
    return httpx.get(f"http://127.0.0.1:{port}{path}", timeout=HANGS_SECONDS, trust_env=False)


def answers(port: int, path: str) -> int:
    try:
        return get(port, path).status_code
    except httpx.TransportError:
        return 0


def until(port: int, path: str, status: int) -> bool:
    return wait_until(lambda: answers(port, path) == status, SystemClock(), HANGS_SECONDS)


def test_who_leaves_says_so_while_it_still_answers() -> None:
    port = free_port()
    waits = SERVICE.format(loop="await __import__('asyncio').Event().wait()")
    service = subprocess.Popen([sys.executable, "-c", waits], env=environ(port, SHUTDOWN_DELAY_SECONDS="300"))
    try:
        assert until(port, "/readyz", 200)
        service.terminate()
        assert until(port, "/readyz", 503)
        assert answers(port, "/healthz") == 200
        last = httpx.get(f"http://127.0.0.1:{port}/healthz", trust_env=False)
        assert last.headers["Connection"] == "close", "the next request finds another process"
        service.terminate()
        assert service.wait(HANGS_SECONDS) == 1, "who is asked twice goes at once"
    finally:
        service.kill()
        service.wait()


def test_the_proxy_and_cors_settings_apply_to_the_public_port_only() -> None:
    port, origin = free_port(), "https://shop.example"
    environment = environ(port, ROOT_PATH="/shop", CORS_ORIGINS=f"https://other.example, {origin}")
    admin_port = int(environment["DOCKYARD_SERVICE_ADMIN_HTTP_PORT"])
    waits = SERVICE.format(loop="await asyncio.Event().wait()")
    with subprocess.Popen([sys.executable, "-c", waits], env=environment) as service:
        try:
            assert until(port, "/readyz", 200) and until(admin_port, "/readyz", 200)
            with httpx.Client(headers={"Origin": origin}, timeout=HANGS_SECONDS, trust_env=False) as client:
                public, admin = (client.get(f"http://127.0.0.1:{one}/openapi.json") for one in (port, admin_port))
        finally:
            service.kill()
    assert (public.json()["servers"], public.headers["access-control-allow-origin"]) == ([{"url": "/shop"}], origin)
    assert "servers" not in admin.json() and "access-control-allow-origin" not in admin.headers


def test_who_has_connected_may_still_speak_when_the_process_begins_to_leave_its_port() -> None:
    port = free_port()
    # It takes its time, so that this test need not hurry.
    patient = SERVICE.replace("ended = 0", "ended = 0\nfrom libs.edge import serve\nserve.SPEAKING_SECONDS = 300")
    waits = patient.format(loop="await __import__('asyncio').Event().wait()")
    environment = environ(port, SHUTDOWN_DELAY_SECONDS="300", REUSE_PORT="true")
    service = subprocess.Popen([sys.executable, "-c", waits], env=environment)
    try:
        assert until(port, "/readyz", 200)
        with socket.create_connection(("127.0.0.1", port), HANGS_SECONDS) as silent:
            service.terminate()
            assert until(port, "/readyz", 503)
            silent.sendall(b"GET /healthz HTTP/1.1\r\nHost: lamp\r\n\r\n")
            assert silent.recv(100).startswith(b"HTTP/1.1 200 ")
    finally:
        service.kill()
        service.wait()


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux can choose among the listeners of a port")
def test_a_leaving_process_gets_no_new_connections_while_its_port_is_still_open() -> None:
    """A connection that reached its accept queue would be reset when the listener closes."""
    port = free_port()
    slow = SERVICE.replace("ended = 0", "ended = 0\nfrom libs.edge import serve\nserve.SPEAKING_SECONDS = 300")
    command = [sys.executable, "-c", slow.format(loop="await asyncio.Event().wait()")]
    with ExitStack() as stack:

        def start() -> "subprocess.Popen[bytes]":
            process = subprocess.Popen(command, env=environ(port, SHUTDOWN_DELAY_SECONDS="300", REUSE_PORT="true"))
            stack.enter_context(process)
            stack.callback(process.kill)
            return process

        old = start()
        assert until(port, "/readyz", 200)
        kept_open = httpx.Limits(keepalive_expiry=None)
        to_old = stack.enter_context(httpx.Client(timeout=HANGS_SECONDS, limits=kept_open, trust_env=False))
        url = f"http://127.0.0.1:{port}/readyz"
        assert to_old.get(url).json()["pid"] == old.pid
        new = start()
        assert wait_until(lambda: get(port, "/readyz").json()["pid"] == new.pid, SystemClock(), HANGS_SECONDS)
        old.terminate()
        assert wait_until(lambda: to_old.get(url).status_code == 503, SystemClock(), HANGS_SECONDS)
        assert {answers(port, "/readyz") for _ in range(50)} == {200}


def test_a_process_may_have_more_open_than_a_shell_gives_it() -> None:
    done = serve(
        "SchemaMismatchError(str(resource.getrlimit(resource.RLIMIT_NOFILE)))",
        before="ulimit -Sn 256 && ulimit -Hn 300",
    )
    assert "lamp cannot start: (300, 300)\n" in done.stderr


def test_what_a_loop_notes_when_it_is_told_to_end_is_finished_as_well() -> None:
    done = run(
        """
    os.kill(os.getpid(), signal.SIGTERM)
    try:
        await asyncio.Event().wait()
    finally:
        noted.append("its last words")
"""
    )
    assert (done.returncode, "noted: its last words\n" in done.stderr) == (0, True), done.stderr
