"""Tests that the shared pytest fixtures provide isolated PostgreSQL databases and an empty Redis."""

import os
from pathlib import Path

import asyncpg
import pytest
import redis.asyncio as redis_client

from tests.conftest import DatabaseFactory

ORDER_MIGRATIONS = Path("services/order/migrations").resolve()


async def test_a_fresh_database_belongs_to_an_ordinary_role(make_database: DatabaseFactory) -> None:
    connection = await asyncpg.connect(await make_database("mine"))
    try:
        assert await connection.fetchval("SELECT NOT rolsuper FROM pg_roles WHERE rolname = current_user")
        await connection.execute("CREATE TABLE things (name text)")
    finally:
        await connection.close()


@pytest.mark.skipif("DOCKYARD_POSTGRES_URL" in os.environ, reason="the PostgreSQL server is external")
async def test_server_has_synchronous_commit_and_prepared_transactions(postgres_server: str) -> None:
    connection = await asyncpg.connect(postgres_server)
    settings = ("synchronous_commit", "max_prepared_transactions", "max_connections")
    assert [await connection.fetchval(f"SHOW {name}") for name in settings] == ["on", "256", "200"]
    await connection.close()


async def test_databases_of_one_test_are_isolated(make_database: DatabaseFactory) -> None:
    first, second = await make_database("one"), await make_database("other")
    connection = await asyncpg.connect(first)
    await connection.execute("CREATE TABLE things (name text)")
    await connection.close()
    connection = await asyncpg.connect(second)
    assert await connection.fetchval("SELECT to_regclass('things')") is None
    await connection.close()


async def test_a_migrated_database_is_a_copy_with_the_schema(make_database: DatabaseFactory) -> None:
    for _ in range(2):
        connection = await asyncpg.connect(await make_database("order", ORDER_MIGRATIONS))
        assert await connection.fetchval("SELECT count(*) FROM alembic_version") == 1
        await connection.close()


async def test_a_clean_redis_is_empty(clean_redis: str) -> None:
    client = redis_client.Redis.from_url(clean_redis)
    assert await client.dbsize() == 0
    await client.aclose()
