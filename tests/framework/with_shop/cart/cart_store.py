"""The conformance suite for stores of carts. Subclass `CartStoreConformance`, and provide three fixtures.

`store` allows `MAX_CARTS` carts per customer. `abandon` lets the retention period of a cart's saves pass.
`delete_customer` calls the store's method in a transaction.
"""

import asyncio
import secrets
from collections.abc import Awaitable, Callable
from functools import partial

import pytest

from cart.domain import Cart, Edit
from cart.store import CartKey, CartStore, Consistency
from dockyard import ConflictError

Abandon = Callable[[CartKey], Awaitable[None]]
DeleteCustomer = Callable[[str], Awaitable[None]]

MAX_CARTS = 3
QUORUM, ALL = Consistency.QUORUM, Consistency.ALL
WITH_LAMP = Cart().apply([Edit("phone", {}, "lamp", 1)])
WITHOUT_LAMP = WITH_LAMP.apply([Edit("laptop", {"phone": 1}, "lamp", 0)])


class CartStoreConformance:
    @pytest.fixture
    def key(self) -> CartKey:
        return CartKey(secrets.token_hex(), "home")

    async def test_an_unknown_cart_is_empty(self, store: CartStore, key: CartKey) -> None:
        assert await store.load(key, QUORUM) == Cart()

    @pytest.mark.parametrize(
        ("write", "read"),
        [(QUORUM, QUORUM), (Consistency.ONE, Consistency.ALL), (Consistency.ALL, Consistency.ONE)],
    )
    async def test_overlapping_levels_read_the_write(
        self, store: CartStore, key: CartKey, write: Consistency, read: Consistency
    ) -> None:
        cart = Cart(order_id="ord_1", card_digest="0a", refused_card_digest="0b").merge(
            WITH_LAMP.confirm({"phone": 1})
            .apply([Edit("phone", {"phone": 1}, "lamp", 2)])
            .confirm({"phone": 2})
            .apply([Edit("tablet", {"laptop": 3}, "mug", 2)])
        )
        await store.update(key, cart.merge, write)
        assert await store.load(key, read) == cart

    async def test_customers_and_carts_are_separate(self, store: CartStore, key: CartKey) -> None:
        await store.update(key, WITH_LAMP.merge, QUORUM)
        assert await store.load(key._replace(customer_id="grace"), QUORUM) == Cart()
        assert await store.load(key._replace(cart_id="other"), QUORUM) == Cart()

    async def test_a_late_save_of_an_old_version_brings_nothing_back(
        self, store: CartStore, key: CartKey
    ) -> None:
        for cart in (WITH_LAMP, WITHOUT_LAMP, WITH_LAMP):
            await store.update(key, cart.merge, QUORUM)
        assert await store.load(key, QUORUM) == WITHOUT_LAMP

    async def test_concurrent_writers_lose_nothing(self, store: CartStore, key: CartKey) -> None:
        async def add_items(device: str) -> None:
            for index in range(6):
                cart = await store.load(key, QUORUM)
                assert cart.version.get(device, 0) == index
                edit = Edit(device, cart.version, f"{device}-{index}", 1)
                await store.update(key, partial(Cart.apply, edits=[edit]), QUORUM)

        await asyncio.gather(*(add_items(f"device{number}") for number in range(8)))
        assert len((await store.load(key, QUORUM)).items) == 48

    async def test_an_old_device_continues_an_expired_cart(
        self, store: CartStore, key: CartKey, abandon: Abandon
    ) -> None:
        await store.update(key, WITH_LAMP.merge, ALL)
        await abandon(key)
        assert (await store.load(key, QUORUM)).items == {}

        queue = [Edit("phone", {}, "lamp", 1), Edit("phone", {"phone": 1}, "mug", 1)]
        await store.update(key, partial(Cart.apply, edits=queue), QUORUM)

        cart = await store.load(key, QUORUM)
        assert (cart.items, cart.pending) == ({"mug": 1}, [])
        with pytest.raises(ConflictError, match="the cart has changed"):
            cart.confirm({"phone": 2})  # The phone still shows the lamp.
        assert cart.confirm(cart.version).confirmed_items(cart.version) == {"mug": 1}

    async def test_an_expired_cart_cannot_be_ordered_again(
        self, store: CartStore, key: CartKey, abandon: Abandon
    ) -> None:
        await store.update(
            key, Cart(order_id="ord_1", card_digest="0a").merge(WITH_LAMP).merge, ALL
        )
        await abandon(key)
        cart = await store.load(key, QUORUM)
        assert (cart.order_id, cart.card_digest, cart.items) == ("ord_1", "", {})

    async def test_only_an_expiry_or_an_order_makes_room_for_another_cart(
        self, store: CartStore, key: CartKey, abandon: Abandon
    ) -> None:
        keys = [key._replace(cart_id=str(number)) for number in range(MAX_CARTS)]
        for other in keys * 2:
            await store.update(other, WITH_LAMP.merge, ALL)
        with pytest.raises(ConflictError, match=f"at most {MAX_CARTS} carts"):
            await store.update(key, WITH_LAMP.merge, ALL)
        assert await store.load(key, ALL) == Cart()

        await abandon(keys[0])
        await store.update(key, WITH_LAMP.merge, ALL)
        with pytest.raises(ConflictError, match=f"at most {MAX_CARTS} carts"):
            await store.update(keys[0], WITH_LAMP.merge, ALL)

        await store.update(keys[1], Cart(order_id="ord_1").merge, ALL)
        await store.update(keys[0], WITH_LAMP.merge, ALL)

    async def test_deleting_a_customer_leaves_nothing_and_spares_others(
        self, store: CartStore, key: CartKey, abandon: Abandon, delete_customer: DeleteCustomer
    ) -> None:
        expired, others = (
            key._replace(cart_id="expired"),
            key._replace(customer_id=f"{key.customer_id}-2"),
        )
        for saved in (key, expired, others):
            await store.update(saved, WITH_LAMP.merge, QUORUM)
        await abandon(expired)
        for _ in range(2):
            await delete_customer(key.customer_id)
            carts = [await store.load(saved, ALL) for saved in (key, expired, others)]
            assert carts == [Cart(), Cart(), WITH_LAMP]
