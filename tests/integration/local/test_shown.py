"""What every command shows of one running platform: at several widths, in a pipe, and as JSON."""

import fcntl
import json
import os
import pty
import re
import struct
import subprocess
import sys
import termios
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from io import StringIO
from pathlib import Path
from typing import NamedTuple

import pytest

from dockyard.cli import main
from dockyard.local.options import Options
from dockyard.local.platform import Platform
from tests.conftest import StartPlatform
from tests.integration.local.test_commands import DOCKYARD, environ
from tests.waiting import eventually

PIPE = 0
WIDTHS = (60, 80, 200, PIPE)
# Colours are ours; whatever else commands the terminal came with the data.
COLOUR = re.compile(r"\x1b\[[0-9;]*m")
# What the services let in; `terminal` shows also what they would not as an escape.
HOSTILE = "[red]not wanted\u202e any more"
HARMLESS = r"[red]not wanted\u202e any more"


class Screen(StringIO):
    """Takes what is written for the terminal that it says it is."""

    def isatty(self) -> bool:
        return True


class Ended(NamedTuple):
    """How a command ended, and what it wrote."""

    code: int
    out: str
    err: str


@dataclass(frozen=True, slots=True)
class Shop:
    """A platform in which an order's cancellation waits for a payment service that is away."""

    platform: Platform
    ids: Mapping[str, str]

    def run(self, command: str, width: int = PIPE, *more: str) -> Ended:
        """Runs it on a terminal of this width or in a pipe."""
        words = [word.format(**self.ids) for word in command.split()]
        out, err = (StringIO(), StringIO()) if width == PIPE else (Screen(), Screen())
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(os, "environ", self.environ(width))
            patch.setattr(sys, "argv", ["dockyard", *words, *more])
            patch.setattr(sys, "stdout", out)
            patch.setattr(sys, "stderr", err)
            with pytest.raises(SystemExit) as ended:
                main()
        return Ended(int(ended.value.code or 0), out.getvalue(), err.getvalue())

    def environ(self, width: int) -> dict[str, str]:
        columns = {} if width == PIPE else {"COLUMNS": str(width)}
        others = {name: value for name, value in environ().items() if name != "COLUMNS"}
        return {**others, **columns, "DOCKYARD_HOME": str(self.platform.home.path), "TERM": "xterm"}


def on_terminal(arguments: list[str], variables: Mapping[str, str], width: int) -> str:
    """What a process of its own shows on a real terminal."""
    ours, theirs = pty.openpty()
    fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("HHHH", 50, width, 0, 0))
    with subprocess.Popen(arguments, env=variables, stdin=theirs, stdout=theirs, stderr=theirs):
        os.close(theirs)
        said = b""
        # Linux: reading fails when the last of those who had the terminal open is gone.
        with suppress(OSError):
            while part := os.read(ours, 65536):
                said += part
        os.close(ours)
    return said.decode().replace("\r\n", "\n")


@pytest.fixture(scope="module")
def shop(start_platform: StartPlatform) -> Iterator[Shop]:
    with start_platform(Options(keeps_traces=True)) as platform:
        shop = Shop(platform, {})
        assert shop.run("product add lamp --price 49.99 --stock 10").code == 0
        assert shop.run("carrier add gull-post DE=100").code == 0
        order_id = json.loads(shop.run("order place lamp=2 --wait 60 --json").out)["order_id"]
        trace_id = json.loads(shop.run(f"order show {order_id} --json").out)["timeline"]["trace_id"]
        platform.stop("payment")
        assert shop.run(f"order cancel {order_id} --wait 0", PIPE, "--reason", HOSTILE).code == 4
        cancellation = eventually(lambda: stalled_cancellation(shop, order_id))
        words = ("--operator", "olga", "--reason", HOSTILE)
        assert shop.run(f"tx compensate {cancellation}", PIPE, *words).code == 1
        grpc = f"127.0.0.1:{platform.addresses['inventory'].grpc_port}"
        ids = {"order": order_id, "trace": trace_id, "tx": cancellation, "home": str(platform.home.path), "grpc": grpc}
        shop = Shop(platform, ids)
        eventually(lambda: shows_background_results(shop))
        yield shop


def stalled_cancellation(shop: Shop, order_id: str) -> str:
    """Assert that the only unfinished transaction is the order's cancellation, at its refund. Return its id."""
    transactions = json.loads(shop.run("tx list --json").out)["transactions"]
    assert [order_id in one["transaction_id"] and "refund" in one["waits_for"] for one in transactions] == [True]
    return str(transactions[0]["transaction_id"])


def shows_background_results(shop: Shop) -> None:
    """Assert that the read model, the stored spans and the logs have what the tests look for."""
    for command in ("order list", "trace {order}", "logs {order}"):
        output = shop.run(command).out
        assert [one for one in COMMANDS[command] if one.format(**shop.ids) not in output] == []


# A command, and what of it must be whole in its output.
COMMANDS: Mapping[str, tuple[str, ...]] = {
    "order list": ("{order}", "99.98"),
    "order show {order}": ("{order}", "OrderPlaced"),
    "order history {order}": ("{order}", "CancelRequested"),
    "order cancel {order} --idempotency-key again --wait 0": ("{order}",),
    "order place lamp=1 --wait 0 --customer grace-hopper-of-the-navy": ("grace-hopper-of-the-navy", "pending"),
    "tx list": ("{tx}", "cancellation"),
    "tx show {tx}": ("{tx}", "compensate"),
    "tx actions": ("{tx}", "olga"),
    "dead-letters actions order": (),
    "dead-letters list": ("payment does not answer",),
    "product list": ("lamp", "49.99"),
    "product add rope --price 2.50": ("rope", "2.50"),
    "carrier list": ("gull-post", "DE=100"),
    "carrier add owl-express FR=7": ("owl-express", "FR=7"),
    "trace {order}": ("{trace}", "psp charge", "saga checkout"),
    "status": ("{home}", "inventory", "stopped"),
    "audit --settle-seconds 0": ("{order}", "no-live-shipment"),
    "logs order": ("{order}",),
    "logs {order}": ("{order}",),
    "call {grpc}": ("dockyard.inventory.v1.InventoryService/GetProduct",),
    'call {grpc} dockyard.inventory.v1.InventoryService/GetProduct {{"sku":"lamp"}}': ('"sku": "lamp"',),
    "up": ("{home}",),
}  # fmt: skip
# The cancellation stands still, which is a problem after a while.
EXIT_CODES = {
    "order cancel": {4},
    "order place": {4},
    "audit --settle-seconds": {1},
    "status": {0, 1},
    "dead-letters list": {0, 1},
}


@pytest.mark.parametrize("command", COMMANDS)
def test_ids_are_whole_and_nothing_commands_the_terminal(shop: Shop, command: str) -> None:
    expected = EXIT_CODES.get(" ".join(command.split()[:2]), {0})
    for width in WIDTHS:
        code, said, complaint = shop.run(command, width)
        assert code in expected, complaint
        missing = [one for one in COMMANDS[command] if one.format(**shop.ids) not in said]
        assert not missing, f"at width {width}:\n{said}"
        assert all(line.isprintable() for line in COLOUR.sub("", said).split("\n")), f"at width {width}:\n{said!r}"
    code, said, _ = shop.run(command, PIPE, "--json")
    assert code in expected
    assert all(isinstance(json.loads(line), dict) for line in said.splitlines())
    assert said.replace("\n", "").isprintable()


def test_a_real_terminal_is_as_wide_as_it_is(shop: Shop) -> None:
    said = COLOUR.sub("", on_terminal([*DOCKYARD, "order", "show", shop.ids["order"]], shop.environ(PIPE), 60))
    assert shop.ids["order"] in said
    assert 50 < max(map(len, said.splitlines())) <= 60


def test_operators_words_are_shown_as_they_were_written(shop: Shop) -> None:
    assert HARMLESS in shop.run("tx actions").out
    assert HARMLESS in shop.run("order history {order}").out


@pytest.mark.parametrize(
    ("command", "exit_code", "code"),
    [
        ("order show ord_404", 1, "not-found"),
        ("trace ord_404", 1, "no-trace"),
        ("order place lamp=none", 2, "usage"),
        ("order place", 2, "usage"),
        ("order jump", 2, "usage"),
        ("tx show ord_404", 1, "not-found"),
        ("logs kitchen", 2, "invalid-request"),
        ("audit --home {home}/nowhere", 1, "not-up"),
        ("status --home {home}/state.json", 3, "environment"),
        ("call {grpc} a.B/C", 1, "not-found"),
        ("call {grpc} dockyard.inventory.v1.InventoryService/GetProduct", 1, "INVALID_ARGUMENT"),
    ],
)
def test_an_error_is_a_sentence_for_people_and_an_object_for_programs(
    shop: Shop, command: str, exit_code: int, code: str
) -> None:
    told, asked = shop.run(command), shop.run(command, PIPE, "--json")
    error = json.loads(asked.err)["error"]
    assert (told.code, asked.code, error["code"]) == (exit_code, exit_code, code)
    assert error["detail"] in told.err
    assert (told.out, asked.out) == ("", "")


def test_a_home_is_named_for_what_it_is(shop: Shop, tmp_path: Path) -> None:
    for home, said in (
        (tmp_path / "nowhere", "there is no home"),
        (tmp_path, "is no instance's home"),
        (shop.platform.home.state, "describes no deployment"),
        ("", "this is empty"),
    ):
        for command in ("status", "order list", "product list", "dead-letters list", "audit"):
            code, *told = shop.run(command, PIPE, "--home", str(home))
            assert code and said in " ".join(told), (command, home, told)


def test_a_product_keeps_its_name_and_stock_and_takes_deliveries(shop: Shop) -> None:
    assert shop.run("product add oar --price 5.00 --stock 3", PIPE, "--name", "Long oar").err == ""
    again = shop.run("product add oar --price 6.00 --stock 4 --json")
    (oar,) = json.loads(again.out)["products"]
    assert (oar["name"], oar["on_hand"], oar["price"]["minor_units"]) == ("Long oar", 3, 600)
    assert "`dockyard product receive oar 4`" in again.err
    assert json.loads(shop.run("product receive oar 4 --json").out)["on_hand"] == 7


@pytest.mark.parametrize("command", ["order place", "order cancel", "order list", "audit", "tx retry", "up", "logs"])
def test_the_help_lists_the_exit_codes(shop: Shop, command: str) -> None:
    code, said, _ = shop.run(command, PIPE, "--help")
    assert code == 0
    assert "Exit codes: 0 done; 1 " in said
    assert ("; 4 " in " ".join(said.split())) == (command in ("order place", "order cancel"))


def test_it_tells_its_version_and_completes_commands(shop: Shop) -> None:
    assert re.fullmatch(r"dockyard \d+\.\d+\.\d+\n", shop.run("--version").out)
    variables = environ(_DOCKYARD_COMPLETE="complete_bash", COMP_WORDS="dockyard or", COMP_CWORD="1")
    dockyard = Path(DOCKYARD[0]).with_name("dockyard")
    done = subprocess.run([dockyard], env=variables, capture_output=True, text=True, check=False)
    assert done.stdout.split() == ["order"]
