"""Tests of each CLI command's output for a running platform: at several terminal widths, in a pipe and as JSON."""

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

from dockyard_cli.cli import main
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from tests.support.cli_processes import DOCKYARD, clean_environ
from tests.support.platform_factory import PlatformFactory
from tests.support.waiting import eventually

pytestmark = [pytest.mark.sweep, pytest.mark.xdist_group("cli-output")]

PIPE = 0
WIDTHS = (60, 80, PIPE)
# The CLI emits only colour codes. Any other control sequence must have come from the data.
COLOUR = re.compile(r"\x1b\[[0-9;]*m")
# The services accept this text. The CLI must escape its bidirectional override and not parse its markup.
HOSTILE = "[red]not wanted\u202e any more"
ESCAPED = r"[red]not wanted\u202e any more"


class FakeTerminal(StringIO):
    """Fake terminal: a text buffer whose `isatty` returns True."""

    def isatty(self) -> bool:
        return True


class CliRunResult(NamedTuple):
    """The exit code, stdout and stderr of a CLI command."""

    code: int
    out: str
    err: str


@dataclass(frozen=True, slots=True)
class CliHarness:
    """Test harness that runs CLI commands in process against one local platform.

    `ids` fills the placeholders in a command, such as `{order}`.
    """

    platform: LocalPlatform
    ids: Mapping[str, str]

    def run(self, command: str, width: int = PIPE, *extra_args: str) -> CliRunResult:
        """Run a CLI command on a fake terminal `width` columns wide or in a pipe, and return its result."""
        args = [word.format(**self.ids) for word in command.split()]
        out, err = (StringIO(), StringIO()) if width == PIPE else (FakeTerminal(), FakeTerminal())
        with pytest.MonkeyPatch.context() as patch:
            # Rich keeps its own reference to the original `os.environ`.
            patch.setenv("COLUMNS", str(width or ""))
            patch.setattr(os, "environ", self.environ(width))
            patch.setattr(sys, "argv", ["dockyard", *args, *extra_args])
            patch.setattr(sys, "stdout", out)
            patch.setattr(sys, "stderr", err)
            with pytest.raises(SystemExit) as exit_info:
                main()
        return CliRunResult(int(exit_info.value.code or 0), out.getvalue(), err.getvalue())

    def environ(self, width: int) -> dict[str, str]:
        columns = {} if width == PIPE else {"COLUMNS": str(width)}
        others = {name: value for name, value in clean_environ().items() if name != "COLUMNS"}
        return {
            **others,
            **columns,
            "DOCKYARD_HOME": str(self.platform.home.path),
            "TERM": "xterm",
            "LOGNAME": "olga",
        }


def run_in_pty(arguments: list[str], variables: Mapping[str, str], width: int) -> str:
    """Run a command in a pseudo-terminal of the given width, and return its output."""
    master_fd, slave_fd = pty.openpty()
    fcntl.ioctl(slave_fd, termios.TIOCSWINSZ, struct.pack("HHHH", 50, width, 0, 0))
    with subprocess.Popen(
        arguments, env=variables, stdin=slave_fd, stdout=slave_fd, stderr=slave_fd
    ):
        os.close(slave_fd)
        output = b""
        # On Linux, the read fails once the last process has closed the terminal.
        with suppress(OSError):
            while chunk := os.read(master_fd, 65536):
                output += chunk
        os.close(master_fd)
    return output.decode().replace("\r\n", "\n")


@pytest.fixture(scope="module")
def cli(start_platform: PlatformFactory) -> Iterator[CliHarness]:
    """Yield a CLI harness for a platform where a cancellation is stalled because payment is stopped."""
    with start_platform(PlatformOptions(store_traces=True)) as platform:
        cli = CliHarness(platform, {})
        assert cli.run("product add lamp --price 49.99 --stock 10").code == 0
        assert cli.run("carrier add gull-post DE=100").code == 0
        order_id = json.loads(cli.run("order place lamp=2 --wait 60 --json").out)["order_id"]
        trace_id = json.loads(cli.run(f"order show {order_id} --json").out)["timeline"]["trace_id"]
        platform.stop("payment")
        assert cli.run(f"order cancel {order_id} --wait 0", PIPE, "--reason", HOSTILE).code == 4
        cancellation = eventually(lambda: stalled_cancellation(cli, order_id))
        assert cli.run(f"tx compensate {cancellation}", PIPE, "--reason", HOSTILE).code == 1
        grpc = f"127.0.0.1:{platform.addresses['inventory'].grpc_port}"
        ids = {
            "order": order_id,
            "trace": trace_id,
            "tx": cancellation,
            "home": str(platform.home.path),
            "grpc": grpc,
        }
        cli = CliHarness(platform, ids)
        eventually(lambda: assert_background_results(cli))
        yield cli


def stalled_cancellation(cli: CliHarness, order_id: str) -> str:
    """Assert that the only unfinished saga is an order's cancellation, stuck at its refund, and return its id."""
    transactions = json.loads(cli.run("tx list --json").out)["transactions"]
    assert [
        order_id in item["transaction_id"] and "refund" in item["waits_for"]
        for item in transactions
    ] == [True]
    return str(transactions[0]["transaction_id"])


def assert_background_results(cli: CliHarness) -> None:
    """Assert that the `order list`, `trace` and `logs` commands already show the test order's data."""
    for command in ("order list", "trace {order}", "logs {order}"):
        output = cli.run(command).out
        assert [item for item in COMMANDS[command] if item.format(**cli.ids) not in output] == []


# Each command, and the strings that must appear unbroken in its output.
COMMANDS: Mapping[str, tuple[str, ...]] = {
    "order list": ("{order}", "99.98"),
    "order show {order}": ("{order}", "OrderPlaced"),
    "order history {order}": ("{order}", "CancelRequested"),
    "order cancel {order} --idempotency-key again --wait 0": ("{order}",),
    "order place lamp=1 --wait 0 --customer grace-hopper-of-the-navy": ("grace-hopper-of-the-navy", "pending"),
    "tx list": ("{tx}", "cancellation"),
    "tx versions": ("cancellation",),
    "tx show {tx}": ("{tx}", "compensate"),
    "tx actions": ("{tx}", "olga"),
    "dead-letters actions order": (),
    "dead-letters list": ("payment is not responding",),
    "product list": ("lamp", "49.99"),
    "product add rope --price 2.50": ("rope", "2.50"),
    "carrier list": ("gull-post", "DE=100"),
    "carrier add owl-express FR=7": ("owl-express", "FR=7"),
    "trace {order}": ("{trace}", "psp charge", "saga checkout"),
    "status": ("{home}", "inventory", "stopped"),
    "audit --settle-seconds 0": ("{order}", "no-live-shipment"),
    "logs order": ("{order}",),
    "logs {order}": ("{order}",),
    "call {grpc}": ("shop.inventory.v1.InventoryService/GetProduct",),
    'call {grpc} --scope staff shop.inventory.v1.InventoryService/GetProduct {{"sku":"lamp"}}': ('"sku": "lamp"',),
    "console link --url http://127.0.0.1:8100": ("/sign-in?code=",),
    "token ada": ("eyJ",),
    "up": ("{home}", "TOKEN=$(dockyard token NAME)"),
}  # fmt: skip
# The exit codes that differ from 0. `status` reports the stalled cancellation as a problem only after a while.
EXIT_CODES = {
    "order cancel": {4},
    "order place": {4},
    "audit --settle-seconds": {1},
    "status": {0, 1},
    "dead-letters list": {0, 1},
}


@pytest.mark.parametrize("command", COMMANDS)
def test_output_has_unbroken_ids_and_no_control_characters(cli: CliHarness, command: str) -> None:
    expected = EXIT_CODES.get(" ".join(command.split()[:2]), {0})
    for width in WIDTHS:
        code, output, stderr = cli.run(command, width)
        assert code in expected, stderr
        missing = [item for item in COMMANDS[command] if item.format(**cli.ids) not in output]
        assert not missing, f"at width {width}:\n{output}"
        assert all(line.isprintable() for line in COLOUR.sub("", output).split("\n")), (
            f"at width {width}:\n{output!r}"
        )
        if width == 80:
            # A single word, such as a token, is never split.
            lines = COLOUR.sub("", output + stderr).splitlines()
            assert [line for line in lines if len(line) > width and len(line.split()) > 1] == []
    code, output, _ = cli.run(command, PIPE, "--json")
    assert code in expected
    assert all(isinstance(json.loads(line), dict) for line in output.splitlines())
    assert output.replace("\n", "").isprintable()


def test_output_fits_the_width_of_a_real_terminal(cli: CliHarness) -> None:
    output = COLOUR.sub(
        "", run_in_pty([*DOCKYARD, "order", "show", cli.ids["order"]], cli.environ(PIPE), 60)
    )
    assert cli.ids["order"] in output
    assert 50 < max(map(len, output.splitlines())) <= 60


def test_token_is_one_line_on_a_narrow_terminal(cli: CliHarness) -> None:
    assert re.fullmatch(r"[\w.-]{200,}\n", cli.run("token ada", 60).out)


def test_call_acts_as_the_chosen_user(cli: CliHarness) -> None:
    get_order = 'call order shop.order.v1.OrderService/GetOrder {{"order_id":"{order}"}}'
    assert cli.ids["order"] in cli.run(f"{get_order} --as ada").out
    assert cli.run(f"{get_order} --as grace").err.startswith("NOT_FOUND")
    assert (
        "set DOCKYARD_TOKEN"
        in cli.run("call inventory shop.inventory.v1.InventoryService/GetProduct").err
    )


def test_url_of_the_platform_gets_a_development_token(cli: CliHarness) -> None:
    url = cli.platform.admin_urls["order"].replace("127.0.0.1", "localhost")
    assert cli.ids["tx"] in cli.run(f"tx list --url {url}").out


def test_operator_text_is_displayed_escaped(cli: CliHarness) -> None:
    assert ESCAPED in cli.run("tx actions").out
    assert ESCAPED in cli.run("order history {order}").out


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
        (
            "call {grpc} --scope staff shop.inventory.v1.InventoryService/GetProduct",
            1,
            "INVALID_ARGUMENT",
        ),
        ("call {grpc} shop.inventory.v1.InventoryService/GetProduct", 1, "PERMISSION_DENIED"),
    ],
)
def test_errors_are_printed_as_text_or_json(
    cli: CliHarness, command: str, exit_code: int, code: str
) -> None:
    text_result, json_result = cli.run(command), cli.run(command, PIPE, "--json")
    error = json.loads(json_result.err.splitlines()[-1])["error"]
    assert (text_result.code, json_result.code, error["code"]) == (exit_code, exit_code, code)
    assert error["detail"] in text_result.err
    assert (text_result.out, json_result.out) == ("", "")


def test_errors_fit_the_terminal(cli: CliHarness) -> None:
    lines = cli.run("logs kitchen", 80).err.splitlines()
    assert len(lines) > 1
    assert [line for line in lines if len(line) > 80 and len(line.split()) > 1] == []


def test_invalid_home_gives_a_specific_error(cli: CliHarness, tmp_path: Path) -> None:
    for home, expected in (
        (tmp_path / "nowhere", "does not exist"),
        (tmp_path, "is not a Dockyard data directory"),
        (cli.platform.home.state, "is not a valid target file"),
        ("", "must not be empty"),
    ):
        for command in ("status", "order list", "product list", "dead-letters list", "audit"):
            code, *outputs = cli.run(command, PIPE, "--home", str(home))
            assert code and expected in " ".join(outputs), (command, home, outputs)


def test_readded_product_retains_name_and_stock_and_can_be_restocked(cli: CliHarness) -> None:
    assert cli.run("product add oar --price 5.00 --stock 3", PIPE, "--name", "Long oar").err == ""
    repeated = cli.run("product add oar --price 6.00 --stock 4 --json")
    (oar,) = json.loads(repeated.out)["products"]
    assert (oar["name"], oar["on_hand"], oar["price"]["minor_units"]) == ("Long oar", 3, 600)
    assert "`dockyard product receive oar 4`" in repeated.err
    assert json.loads(cli.run("product receive oar 4 --json").out)["on_hand"] == 7


@pytest.mark.parametrize(
    "command", ["order place", "order cancel", "order list", "audit", "tx retry", "up", "logs"]
)
def test_the_help_lists_the_exit_codes(cli: CliHarness, command: str) -> None:
    code, output, _ = cli.run(command, PIPE, "--help")
    assert code == 0
    assert "Exit codes: 0 success; 1 " in output
    assert ("; 4 " in " ".join(output.split())) == (command in ("order place", "order cancel"))


def test_version_flag_and_shell_completion(cli: CliHarness) -> None:
    assert re.fullmatch(r"dockyard \d+\.\d+\.\d+\n", cli.run("--version").out)
    variables = clean_environ(
        _DOCKYARD_COMPLETE="complete_bash", COMP_WORDS="dockyard or", COMP_CWORD="1"
    )
    dockyard = Path(DOCKYARD[0]).with_name("dockyard")
    result = subprocess.run([dockyard], env=variables, capture_output=True, text=True, check=False)
    assert result.stdout.split() == ["order"]


def test_commands_take_the_start_of_an_id_or_the_last_order(cli: CliHarness) -> None:
    last = json.loads(cli.run("order place lamp=1 --wait 0 --json").out)["order_id"]
    for command in ("order show", "order history", "tx show"):
        by_default = cli.run(f"{command} --json")
        assert last in by_default.out and last in by_default.err
        assert cli.ids["order"] in cli.run(f"{command} {cli.ids['order'][:20]} --json").out
        ambiguous = cli.run(f"{command} ord_")
        assert ambiguous.code == 2 and "several ids: ord_" in ambiguous.err
    assert cli.ids["trace"] in cli.run(f"trace {cli.ids['order'][:20]}").out
    # An empty shell variable must not select the last order.
    assert cli.run("order cancel", PIPE, "").code == 2
    assert cli.run(f"order cancel --url {cli.platform.urls['order']}").code == 2
    assert cli.run("order cancel --wait 0").err == f"using the last order, {last}\n"


def test_an_operator_sees_what_an_order_waits_for_and_aborts_it(
    start_platform: PlatformFactory,
) -> None:
    with start_platform(PlatformOptions(store_traces=True)) as platform:
        cli = CliHarness(platform, {})
        assert cli.run("product add lamp --price 49.99 --stock 10").code == 0
        order_id = json.loads(cli.run("order place lamp=1 --card tok_3ds --wait 60 --json").out)[
            "order_id"
        ]

        def assert_waiting() -> None:
            for command in ("tx list --state waiting", f"tx show {order_id}", f"trace {order_id}"):
                assert "the result of charge until 20" in cli.run(command).out, command

        eventually(assert_waiting)
        assert "it has none" in cli.run(f"tx signal {order_id} --reason test", PIPE, "{}").err
        assert cli.run(f"tx compensate {order_id} --reason test").code == 0

        def assert_continued() -> None:
            trace = cli.run(f"trace {order_id}").out
            assert "saga checkout (after a wait)" in trace and "waiting for the result" not in trace

        eventually(assert_continued)
