"""The tour's experiments in which a service stalls, hangs or freezes while many orders are in flight."""

import asyncio
from contextlib import ExitStack
from dataclasses import dataclass, replace
from zlib import crc32

from dockyard.cluster import HashRing
from dockyard_cli import fetch_health
from lab.drill.process_failures import LEASE_SECONDS
from lab.drill.stub_payment_provider import never_respond, replace_provider
from lab.tour.client import ShopClient
from lab.tour.lab import Lab, frozen
from lab.tour.stop import Observation, at_least, at_most, exactly, guarantee

# Backpressure starts when more than 50 sagas have been running for more than 8 seconds.
BACKLOG_ORDERS, STALL_SECONDS = 51, 8
# The lag metric runs ahead of the value that backpressure uses, which is measured once a second.
STALL_SECONDS_WITH_MARGIN = STALL_SECONDS + 3
ORDERS = 30
# Successes from before the outage must leave the breaker's window of 10 seconds.
BREAKER_OPENING_SECONDS, BREAKER_COUNTING_SECONDS = 12, 6
TAKEOVER_SECONDS_MAX = 4 * LEASE_SECONDS
SAMPLE_KEYS = 10_000
SELECT_OWNERS = "SELECT array_agg(owner_token ORDER BY saga_id) FROM sagas WHERE saga_id = ANY($1)"


async def backpressure(lab: Lab) -> list[Observation]:
    async with lab.shop(control_platform=lab.is_control) as shop:

        async def fetch_stall_seconds() -> float:
            health = await asyncio.to_thread(fetch_health, shop.api.urls["order-admin"])
            return health.lag_seconds.get("stalled sagas", 0) if health else 0

        async def send_order() -> str:
            url, key = f"{shop.api.urls['order']}/v1/orders", {"Idempotency-Key": shop.env.new_key_prefix()}
            response = await shop.api.http.post(url, json=shop.build_order(), headers=key)
            return "accepted" if response.is_success else f"{response.status_code} {response.json()['code']}"

        with frozen(shop.env.platform, "payment"):
            lab.on_progress(f"payment is frozen; placing {BACKLOG_ORDERS} orders")
            order_ids = await shop.place_many(BACKLOG_ORDERS)
            await shop.wait("a stall", fetch_stall_seconds, lambda seconds: seconds > STALL_SECONDS_WITH_MARGIN)
            during_stall = await send_order()
        confirmed = await shop.count_confirmed(order_ids)
        await shop.wait("the backlog to drain", fetch_stall_seconds, lambda seconds: seconds < STALL_SECONDS)
        return [
            guarantee(exactly("a further order during the stall", during_stall, "429 backpressure")),
            exactly("orders of the backlog confirmed afterwards", confirmed, BACKLOG_ORDERS),
            exactly("a further order afterwards", await send_order(), "accepted"),
        ]


async def circuit_breaker(lab: Lab) -> list[Observation]:
    async with lab.shop(control_platform=lab.is_control) as shop:
        async with replace_provider(shop.env, never_respond) as provider:
            lab.on_progress(f"the payment provider hangs; placing {ORDERS} orders")
            order_ids = await shop.place_many(ORDERS)
            await shop.env.clock.sleep(BREAKER_OPENING_SECONDS)
            earlier = provider.request_count
            await shop.env.clock.sleep(BREAKER_COUNTING_SECONDS)
            later = provider.request_count - earlier
        # An open breaker admits at most one trial call per second.
        limit = BREAKER_COUNTING_SECONDS
        return [
            at_least(f"calls to the provider in the first {BREAKER_OPENING_SECONDS} s", earlier, 5),
            guarantee(at_most(f"calls to the provider in the next {BREAKER_COUNTING_SECONDS} s", later, limit)),
            exactly("orders confirmed after the provider recovered", await shop.count_confirmed(order_ids), ORDERS),
        ]


@dataclass(frozen=True, slots=True)
class Takeover:
    """The result of freezing a replica of the order service. Replicas are identified by their fencing tokens.

    Attributes:
        frozen: The frozen replica.
        survivors: The other replicas.
        rejoined: The token of the frozen replica after it resumed.
        owners: The owner of each of the frozen replica's sagas at the end of the freeze, by saga id.
    """

    frozen: int
    survivors: list[int]
    rejoined: int
    owners: dict[str, int]
    confirmed: int
    charges: int


async def _fetch_token(shop: ShopClient, replica: str) -> int:
    health = await asyncio.to_thread(fetch_health, shop.env.platform.processes[replica].admin_url)
    return health.lease.token if health and health.lease else 0


async def _freeze_replica(lab: Lab) -> Takeover:
    async with lab.shop(control_platform=lab.is_control) as shop:
        platform, clock = shop.env.platform, shop.env.clock

        async def fetch_tokens() -> list[int]:
            return [await _fetch_token(shop, replica) for replica in platform.replicas("order")]

        with ExitStack() as freeze:
            # The sagas wait for the provider, so all are unfinished when their replica freezes.
            with frozen(platform, "psp"):
                order_ids = sorted(await shop.place_many(ORDERS))
                token, *survivors = await shop.wait("the leases", fetch_tokens, all)
                lab.on_progress(f"freezing the replica that runs {ORDERS} sagas")
                freeze.enter_context(frozen(platform, "order"))
            deadline = clock.monotonic() + TAKEOVER_SECONDS_MAX
            owners = await shop.wait(
                "a takeover",
                lambda: shop.query("order", SELECT_OWNERS, order_ids),
                lambda owners: token not in owners or clock.monotonic() > deadline,
            )
        rejoined = await shop.wait("a new lease", lambda: _fetch_token(shop, "order"))
        confirmed, charges = await shop.count_confirmed(order_ids), await shop.count_charges()
        return Takeover(token, survivors, rejoined, dict(zip(order_ids, owners, strict=True)), confirmed, charges)


def leases(lab: Lab) -> list[Observation]:
    takeover = lab.once(_freeze_replica)
    taken_over = sum(owner != takeover.frozen for owner in takeover.owners.values())
    highest_token = max([takeover.frozen, *takeover.survivors])
    return [
        guarantee(exactly("sagas taken over during the freeze", taken_over, ORDERS)),
        at_least("fencing token of the replica after it resumed", takeover.rejoined, highest_token + 1),
        exactly("orders confirmed", takeover.confirmed, ORDERS),
        exactly("charges", takeover.charges, ORDERS),
    ]


def consistent_hashing(lab: Lab) -> list[Observation]:
    takeover = replace(lab, is_control=False).once(_freeze_replica)
    members = [takeover.frozen, *takeover.survivors]
    before, after = (_assign_keys(tokens, by_ring=not lab.is_control) for tokens in (members, takeover.survivors))
    moved = sum(old not in (new, takeover.frozen) for old, new in zip(before, after, strict=True))
    observation = guarantee(exactly(f"of {SAMPLE_KEYS:,} keys, those that move between the survivors", moved, 0))
    if lab.is_control:
        return [observation]
    ring = HashRing(takeover.survivors)
    predicted = sum(owner == ring.owner(saga_id) for saga_id, owner in takeover.owners.items())
    return [
        exactly("replicas that took over sagas", len(set(takeover.owners.values())), 2),
        exactly("sagas that went to their owner on the ring", predicted, ORDERS),
        observation,
    ]


def _assign_keys(members: list[int], *, by_ring: bool) -> list[int | None]:
    ring, keys = HashRing(members), [f"key-{number}" for number in range(SAMPLE_KEYS)]
    return [ring.owner(key) if by_ring else members[crc32(key.encode()) % len(members)] for key in keys]
