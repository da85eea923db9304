"""Tests of the setting `COORDINATION_MODES`, and of the check that a mode has all steps."""

from typing import Any

import pytest
from pydantic import ValidationError

from dockyard import InvalidRequestError, StartupError
from order.checkout.modes import ACTIONS_BY_MODE
from order.service import OrderSettings
from shop.checkout import ACTIONS
from tests.framework.with_shop.order.api_harness import open_api
from tests.framework.with_shop.order.harness import open_orders
from tests.framework.with_shop.order.served_orders import place_over_grpc, post_order
from tests.support.coordination_modes import CHOREOGRAPHED, NAIVE, ORCHESTRATED, TCC, TWO_PHASE
from tests.support.shop_settings import PUBLIC_KEY
from tests.support.tokens import ISSUER

OTHER_MODES = [CHOREOGRAPHED, TCC, TWO_PHASE, NAIVE]


def load_settings(**values: Any) -> OrderSettings:
    required: dict[str, Any] = {"http_port": 1, "admin_http_port": 1, "card_public_key": PUBLIC_KEY}
    return OrderSettings(database_url="postgresql://127.0.0.1/order", **required, **values)


def test_production_allows_only_the_orchestrated_saga_and_development_every_safe_mode() -> None:
    production = load_settings(auth_issuer="https://127.0.0.1:1")
    development = load_settings(auth_development_key=ISSUER.public_key)

    assert production.allowed_modes == {ORCHESTRATED}
    assert development.allowed_modes == {ORCHESTRATED, CHOREOGRAPHED, TCC, TWO_PHASE}


@pytest.mark.parametrize(
    "value", ["orchestrated,tcc", " tcc, orchestrated ", '["orchestrated", "tcc"]']
)
def test_the_setting_lists_the_modes(value: str) -> None:
    assert load_settings(coordination_modes=value).allowed_modes == {ORCHESTRATED, TCC}


@pytest.mark.parametrize("value", ["[]", "orchestrated,2pc"])
def test_an_empty_list_or_an_unknown_mode_is_refused(value: str) -> None:
    with pytest.raises(ValidationError, match="coordination_modes"):
        load_settings(coordination_modes=value)


@pytest.mark.parametrize("mode", OTHER_MODES)
async def test_a_mode_that_is_turned_off_refuses_new_orders_and_uses_no_key(
    url: str, mode: str
) -> None:
    async with open_orders(url, coordination_modes=ORCHESTRATED) as orders, open_api(orders) as api:
        response = await post_order(api.rest.client, mode)
        with pytest.raises(InvalidRequestError) as raised:
            await place_over_grpc(api.channel, "ada", mode)

    assert (response.status_code, response.json()["code"]) == (422, "coordination-not-allowed")
    assert raised.value.code == "coordination-not-allowed"
    async with open_orders(url) as orders, open_api(orders) as api:
        assert (await post_order(api.rest.client, mode)).status_code == 202


@pytest.mark.parametrize("mode", OTHER_MODES)
async def test_a_stored_order_is_replayed_and_cancelled_after_its_mode_is_turned_off(
    url: str, mode: str
) -> None:
    async with open_orders(url) as orders, open_api(orders) as api:
        order_id = (await post_order(api.rest.client, mode)).json()["order_id"]

    async with open_orders(url, coordination_modes=ORCHESTRATED) as orders, open_api(orders) as api:
        replay = await post_order(api.rest.client, mode)
        assert (replay.json()["order_id"], replay.headers["Idempotent-Replayed"]) == (
            order_id,
            "true",
        )

        await orders.cancel(order_id)
        assert "CancelRequested" in await orders.event_types(order_id)


@pytest.mark.parametrize("mode", OTHER_MODES)
async def test_a_mode_that_lacks_a_step_stops_the_start_unless_it_is_turned_off(
    url: str, mode: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(ACTIONS_BY_MODE, mode, list(ACTIONS[1:]))

    with pytest.raises(StartupError, match=f"add {ACTIONS[0].name} to the mode {mode}"):
        async with open_orders(url):
            pass
    async with open_orders(url, coordination_modes=ORCHESTRATED):
        pass
