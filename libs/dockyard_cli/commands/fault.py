"""The `dockyard fault` command, which kills, freezes or slows a service of a local instance."""

import asyncio
import signal
from typing import Annotated, Literal

import typer

from dockyard.errors import InvalidRequestError
from dockyard.runtime.clock import SystemClock
from dockyard_cli.api_client import find_platform
from dockyard_cli.local.faults import Fault, find_service_process, inject
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.options_and_output import HomeOption, JsonOption, print_result, print_stderr


def register(app: typer.Typer) -> None:
    app.command()(fault)


def fault(
    home: HomeOption,
    kind: Annotated[Literal["kill", "freeze", "slow"], typer.Argument(metavar="FAULT", help="kill, freeze or slow.")],
    process: Annotated[str, typer.Argument(help="A service, or one replica such as trips-2.")],
    seconds: Annotated[float, typer.Option(min=0, max=180, help="How long to freeze or slow the process.")] = 30.0,
    as_json: JsonOption = False,
) -> None:
    """Kill, freeze or slow a local service.

    A killed process is restarted. A frozen one is suspended, and a slow one runs for a tenth of the time. Both resume
    after --seconds, or when you press Ctrl-C.
    """
    platform = find_platform(home)
    if not isinstance(platform, LocalPlatform):
        raise InvalidRequestError("faults need a local instance: use `docker compose kill` or `kubectl delete pod`")
    identity = find_service_process(platform, process)
    # The process must also resume if this command is terminated or its terminal is closed.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    if kind != "kill":
        print_stderr(f"{process} is {'frozen' if kind == 'freeze' else 'slow'} for {seconds:g} s")
    asyncio.run(inject(identity, Fault(kind), seconds, SystemClock()))
    message = f"killed {process}; it is being restarted" if kind == "kill" else f"{process} has resumed"
    print_result({"process": process, "pid": identity.pid, "fault": kind}, as_json, lambda: message)
