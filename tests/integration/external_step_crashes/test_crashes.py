"""The crash sweep of a saga whose external steps call a plain HTTP service that chooses its own ids."""

import json
import secrets
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from dockyard.testing import RunningSystem
from dockyard.testing.running_system import run_system
from dockyard_cli.system import System
from tests.conftest import KILLED

pytestmark = pytest.mark.xdist_group("external-step-crashes")

LIMIT_MAX = 1000


@dataclass
class Card:
    id: str
    holder_id: str
    state: str = "issued"


class Issuer(HTTPServer):
    """An API that issues one card, with a random id, for each idempotency key. It knows nothing of Dockyard."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), IssuerHandler)
        self.cards: dict[str, Card] = {}


class IssuerHandler(BaseHTTPRequestHandler):
    server: Issuer

    def do_POST(self) -> None:
        key, holder_id = self.headers["Idempotency-Key"] or secrets.token_hex(), json.loads(self._read())["holder_id"]
        card = self.server.cards.setdefault(key, Card(secrets.token_hex(4), holder_id))
        self._respond(201, {"id": card.id})

    def do_PUT(self) -> None:
        (*_, card_id, change), body = self.path.split("/"), self._read()
        (card,) = (card for card in self.server.cards.values() if card.id == card_id)
        if change == "activation" and json.loads(body)["limit"] > LIMIT_MAX:
            self._respond(422, {})
            return
        card.state = {"activation": "active", "closure": "closed"}[change]
        self._respond(200, {})

    def _read(self) -> bytes:
        return self.rfile.read(int(self.headers["Content-Length"] or 0))

    def _respond(self, status: int, body: dict[str, str]) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())


@pytest.fixture(scope="module")
def issuer() -> Iterator[Issuer]:
    with Issuer() as server, ThreadPoolExecutor(1) as thread:
        thread.submit(server.serve_forever)
        yield server
        server.shutdown()


@pytest.fixture(scope="module")
def banking(issuer: Issuer) -> Iterator[RunningSystem]:
    with run_system(System.load(Path(__file__).parent / "dockyard.toml")) as system:
        system.redirect("accounts", issuer=f"http://127.0.0.1:{issuer.server_port}")
        yield system


@pytest.mark.parametrize(
    ("state", "only"),
    [
        ("closed", "accounts accounts.call.after 1"),
        *(pytest.param(state, "", marks=pytest.mark.sweep) for state in ("active", "closed")),
    ],
)
def test_crash_leaves_one_card_which_a_compensation_closes(
    banking: RunningSystem, issuer: Issuer, state: str, only: str, record_property: Callable[[str, object], None]
) -> None:
    def open_account() -> None:
        application = {"holder_id": banking.new_id("holder"), "limit": LIMIT_MAX + (state == "closed")}
        banking.http("accounts").post("/accounts", json=application).raise_for_status()
        banking.wait_until_settled()
        assert [card.state for card in issuer.cards.values() if card.holder_id == application["holder_id"]] == [state]

    for point in banking.crash_everywhere(open_account, only=only):
        record_property(KILLED, f"{'external':14} {state:10} {point}")
