"""Tests of `Service.resource`: the order of opening and closing, failed starts and repeated runs."""

from collections.abc import AsyncIterator

import pytest

from dockyard import Resource, Service, ServiceContext
from tests.support.running_service import run_service
from tests.support.temp_databases import DatabaseFactory


@pytest.fixture
async def url(make_database: DatabaseFactory) -> str:
    return await make_database("resources", seed_sql=("SELECT 1",))


def declare_logged(service: Service, name: str, log: list[str]) -> Resource[str]:
    @service.resource
    async def logged(context: ServiceContext) -> AsyncIterator[str]:
        log.append(f"open {name}")
        try:
            yield name
        finally:
            await context.database.ping()
            log.append(f"close {name}")

    return logged


async def test_resources_open_in_order_and_close_in_reverse_before_the_database(url: str) -> None:
    service = Service("trips")
    log: list[str] = []
    first = declare_logged(service, "first", log)
    plain = service.resource(lambda _: f"{first()}, plain")

    @service.resource
    async def awaited(_: ServiceContext) -> str:
        return f"{plain()}, awaited"

    declare_logged(service, "last", log)
    async with run_service(service, url):
        assert awaited() == "first, plain, awaited"
        assert log == ["open first", "open last"]
    assert log[2:] == ["close last", "close first"]


async def test_resource_exists_only_during_a_run_and_each_run_has_its_own(url: str) -> None:
    service = Service("trips")

    @service.resource
    def cache(_: ServiceContext) -> list[str]:
        return []

    for _ in range(2):
        with pytest.raises(RuntimeError, match="cache is not open"):
            cache()
        with pytest.raises(RuntimeError, match="trips is not running"):
            _ = service.settings
        async with run_service(service, url):
            assert cache() == []
            cache().append("entry")


async def test_use_of_a_later_resource_fails_the_start_and_closes_the_earlier_ones(
    url: str,
) -> None:
    service = Service("trips")
    log: list[str] = []
    declare_logged(service, "first", log)
    service.resource(lambda _: last())
    last: Resource[str] = declare_logged(service, "last", log)
    with pytest.raises(RuntimeError, match="order of declaration"):
        async with run_service(service, url):
            pass
    assert log == ["open first", "close first"]


async def test_second_run_is_refused_and_leaves_the_first_intact(url: str) -> None:
    service = Service("trips")
    resource = declare_logged(service, "first", [])
    async with run_service(service, url) as running:
        with pytest.raises(RuntimeError, match="already running"):
            async with run_service(service, url):
                pass
        assert (service.context, resource()) == (running.context, "first")
