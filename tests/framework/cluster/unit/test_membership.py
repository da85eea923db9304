"""Tests of leases and cluster membership: renewal, local detection of expiry, and discovery of peers."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

import pytest

from dockyard.cluster.lease import RENEWALS_PER_TTL, Lease
from dockyard.cluster.lease_store import LEASE_LOST, Member
from dockyard.cluster.membership import ClusterMembership
from dockyard.errors import UnavailableError
from tests.framework.guarantees.simulation.fake_participant import advance_time, run_until_idle
from tests.support.fakes.lease_store import LEASE_TTL_SECONDS, MemoryLeaseStore
from tests.support.fakes.manual_clock import ManualClock


@asynccontextmanager
async def kept_alive(membership: ClusterMembership) -> AsyncIterator[asyncio.Future[str]]:
    """Make a replica join the cluster and keep renewing its membership lease during a `with` block.

    Yields a future that receives the error code if the lease is lost.
    """
    await membership.join()
    lost: asyncio.Future[str] = asyncio.get_running_loop().create_future()

    async def keep_alive() -> None:
        with pytest.raises(UnavailableError) as error:
            await membership.keep_alive()
        lost.set_result(error.value.code)

    async with asyncio.TaskGroup() as group:
        task = group.create_task(keep_alive())
        await run_until_idle()
        yield lost
        task.cancel()


@pytest.mark.parametrize("jitter", [0.0, 0.5, 1.0])
def test_renewal_interval_leaves_time_for_a_retry(jitter: float) -> None:
    assert (
        0 < RENEWALS_PER_TTL * Lease(1, 4.0, 0.0).renewal_delay_seconds(0.0, jitter) <= 1.25 * 4.0
    )


def test_renewal_delay_never_exceeds_the_remaining_time() -> None:
    assert Lease(1, 4.0, 0.0).renewal_delay_seconds(3.5, 1.0) == 0.5


async def test_renewing_member_keeps_its_lease_and_sees_membership_changes() -> None:
    clock = ManualClock()
    leases = MemoryLeaseStore(clock)
    member, other = ClusterMembership(leases, clock), ClusterMembership(leases, clock)
    assert member.token == 0
    async with kept_alive(member):
        async with kept_alive(other):
            await advance_time(clock, 3 * LEASE_TTL_SECONDS)
            assert (member.token, other.token) == (1, 2)
            assert set(member.peer_tokens) == {2} and set(other.peer_tokens) == {1}
            keys = [f"o{number}" for number in range(50)]
            assert all(member.is_owner(key) != other.is_owner(key) for key in keys)
        member.changed.clear()
        await other.leave()
        await advance_time(clock, LEASE_TTL_SECONDS / 2)
        assert member.changed.is_set()
        assert not member.peer_tokens and all(map(member.is_owner, keys))


async def test_member_loses_its_token_in_an_outage_and_rejoins_with_a_new_one() -> None:
    clock = ManualClock()
    leases = MemoryLeaseStore(clock)
    member = ClusterMembership(leases, clock)
    async with kept_alive(member) as lost:
        leases.is_unavailable = True
        await advance_time(clock, LEASE_TTL_SECONDS - 1.5)
        assert member.token == 1, "a single failed renewal must not end the lease"
        await advance_time(clock, 2.5)
        assert member.token == 0 and lost.result() == LEASE_LOST
        leases.is_unavailable = False
        await member.join()
        assert member.token == 2


async def test_lease_of_a_dead_local_process_is_released_immediately(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    clock = ManualClock()
    leases = MemoryLeaseStore(clock)
    killed = await leases.acquire("killed")
    monkeypatch.setattr(
        "dockyard.cluster.membership.has_exited", lambda process: process == "killed"
    )
    member = ClusterMembership(leases, clock)
    await member.join()
    assert killed not in member.peer_tokens
    with pytest.raises(UnavailableError):
        await leases.renew(killed)


async def test_lease_ttl_is_measured_from_the_request() -> None:
    """Check that a replica counts its lease TTL from when it sent the renewal, not from the response.

    The store starts the TTL before it responds, and the response may be slow.
    """
    clock = ManualClock()

    class SlowLeaseStore(MemoryLeaseStore):
        async def renew(self, token: int) -> Sequence[Member]:
            members = await super().renew(token)
            clock.advance(LEASE_TTL_SECONDS - 1)
            return members

    member = ClusterMembership(SlowLeaseStore(clock), clock)
    await member.join()
    assert member.token == 1
    clock.advance(1)
    assert member.token == 0


async def test_rejoining_releases_the_previous_lease() -> None:
    """Check that a replica that rejoins the cluster releases its previous lease, so peers need not wait for expiry."""
    clock = ManualClock()
    member = ClusterMembership(MemoryLeaseStore(clock), clock)
    await member.join()
    await member.join()
    assert (member.token, set(member.peer_tokens)) == (2, set())


async def test_size_counts_this_member_once_before_and_after_leaving() -> None:
    clock = ManualClock()
    membership = ClusterMembership(MemoryLeaseStore(clock), clock)
    assert membership.size == 1
    await membership.join()
    assert membership.size == 1
    await membership.leave()
    assert membership.size == 1
