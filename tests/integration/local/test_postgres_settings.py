"""A test that the embedded PostgreSQL server has the settings that the guarantees need."""

import os

import asyncpg
import pytest


@pytest.mark.skipif("DOCKYARD_POSTGRES_URL" in os.environ, reason="the PostgreSQL server is external")
async def test_server_has_synchronous_commit_and_prepared_transactions(postgres_server: str) -> None:
    connection = await asyncpg.connect(postgres_server)
    settings = ("synchronous_commit", "max_prepared_transactions", "max_connections")
    assert [await connection.fetchval(f"SHOW {name}") for name in settings] == ["on", "256", "200"]
    await connection.close()
