"""Tests that make new shops, and follow the largest one's README and guides in order. See the stage `template`."""

import json
import re
from collections.abc import Iterator

import pytest

from dockyard_cli import System
from lab.new_shop.sources import move
from tests.repository.architecture.source_files import ROOT
from tests.repository.template.guides import (
    FIELD_GUIDE,
    PARTICIPANT_GUIDE,
    READ_MODEL_GUIDE,
    TEMPLATE_GUIDE,
    read_steps,
)
from tests.repository.template.new_shop import LARGEST, NAME, SMALLEST, NewShop
from tests.support.postgres_servers import server_directory

SAFE_MODES = ("orchestrated", "choreographed", "tcc", "twophase")
GIFT_REQUEST = {
    "idempotency_key": "gift-2",
    "lines": [{"sku": "lamp", "quantity": 1}],
    "card_token": "tok_ok",
    "ship_to": {
        "name": "Ada",
        "street": "Kai 1",
        "city": "Kiel",
        "postcode": "24103",
        "zone": "DE",
    },
    "is_gift": True,
}
# `dockyard call` knows the messages only from the service's reflection.
ORDER_A_GIFT = (
    f"dockyard call order {NAME}.order.v1.OrderService/PlaceOrder '{json.dumps(GIFT_REQUEST)}'"
)


@pytest.fixture(scope="module")
def shop() -> Iterator[NewShop]:
    with server_directory() as parent:
        shop = NewShop(parent)
        shop.create(*LARGEST)
        yield shop
        shop.run("dockyard down")


def check_ci(shop: NewShop) -> None:
    script = read_steps(TEMPLATE_GUIDE)[1].code
    output = shop.run(script.replace("../bakery", str(shop.directory)))

    assert "The contracts match" in output
    assert " passed" in output


def test_the_largest_shop_passes_its_ci(shop: NewShop) -> None:
    check_ci(shop)


def test_the_readme_confirms_and_rejects_an_order(shop: NewShop) -> None:
    output = shop.follow(shop.read("README.md", "Run it"))

    for outcome in ("is confirmed", "is rejected: zone-not-served", "no violations"):
        assert outcome in output


def test_a_new_field_reaches_the_read_model_and_grpc_reflection(shop: NewShop) -> None:
    before = shop.run(f"dockyard up --detach; if {ORDER_A_GIFT}; then false; fi; dockyard down")
    assert 'no field named "is_gift"' in " ".join(before.split())

    assert shop.follow(shop.read(FIELD_GUIDE)).count('"is_gift":true') == 2

    after = shop.run(f"dockyard up --detach; {ORDER_A_GIFT}; dockyard down")
    assert '"is_gift": true' in after


def test_a_step_in_only_one_mode_stops_the_start_and_fails_the_check(shop: NewShop) -> None:
    advice = shop.follow(shop.read(PARTICIPANT_GUIDE, "Generate"))
    assert PARTICIPANT_GUIDE in advice
    assert (shop.directory / "services/packing/migrations/versions/v1_initial.py").is_file()

    step, undo = shop.read(PARTICIPANT_GUIDE, "Add the step")
    shop.follow([*shop.read(PARTICIPANT_GUIDE, "Build"), step])
    log = shop.run("if dockyard up --detach; then false; fi; dockyard logs order; dockyard down")
    refusal = " ".join(log.split())
    assert "add reserve-packing to the mode choreographed" in refusal
    assert "add an `undo` of reserve-packing" in refusal
    assert "saga checkout v1" in shop.run("if dockyard check --no-database; then false; fi")
    shop.follow([undo])


def test_a_new_participant_takes_part_in_every_mode(shop: NewShop) -> None:
    shop.follow(shop.read(PARTICIPANT_GUIDE, "Join", "Give it a field", "Test it"))

    source = ROOT / "tests/repository/template/packing_checks.py"
    checks = shop.directory / "tests" / source.name
    checks.write_text(move(source.read_text()))
    modes = ",".join([*SAFE_MODES, "naive"])
    shop.run(f"DOCKYARD_ORDER_COORDINATION_MODES={modes} make test ARGS={checks}")
    checks.unlink()


def test_a_new_participant_is_in_the_trace_of_every_mode(shop: NewShop) -> None:
    shop.run("dockyard up --detach")
    for mode in SAFE_MODES:
        shop.run(f"dockyard order place lamp=1 --coordination {mode}")
        assert "packing" in shop.run("dockyard trace")
    shop.run("dockyard down")


def test_the_shop_passes_its_ci_with_the_field_and_the_participant(shop: NewShop) -> None:
    assert "tests/test_packing.py" in shop.follow(shop.read("README.md", "Check each change"))


def test_a_new_read_model_counts_the_past_orders_and_is_rebuilt(shop: NewShop) -> None:
    shop.run('rm -rf "$DOCKYARD_HOME"')  # The guide counts only its own orders.
    shop.follow(shop.read(READ_MODEL_GUIDE, "Start with", "Generate"))
    shop.ports[8107] = System.find(shop.directory).services["insights"].http_port

    counts = shop.follow(shop.read(READ_MODEL_GUIDE, "Run the"))
    assert '{"OrderConfirmed":1,"OrderPlaced":2,"OrderRejected":1}' in counts

    assert '{"zone-not-served":1}' in shop.follow(shop.read(READ_MODEL_GUIDE, "Change it"))


def test_a_new_mail_service_writes_to_no_past_customer(shop: NewShop) -> None:
    output = shop.follow(shop.read(READ_MODEL_GUIDE, "Add the mail"))

    (order_id,) = re.findall(r"mail sent for (\w+)", output)
    assert re.search(rf"The order is confirmed\.\n.*/{order_id}", output)


def test_the_read_model_and_the_mail_service_pass_their_checks(shop: NewShop) -> None:
    assert " passed" in shop.follow(shop.read(READ_MODEL_GUIDE, "Test both"))


@pytest.mark.parametrize("options", [SMALLEST, ()], ids=["smallest", "default"])
def test_a_shop_with_fewer_parts_passes_its_ci(options: tuple[str, ...]) -> None:
    with server_directory() as parent:
        shop = NewShop(parent)
        shop.create(*options)
        check_ci(shop)
