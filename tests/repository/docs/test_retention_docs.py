"""A test that docs/operate/data-retention.md lists every table of every service's database."""

import re
from pathlib import Path

import pytest

from shop.service_names import SERVICE_NAMES
from tests.support.running_service import rows
from tests.support.shop_system import migrations_of
from tests.support.temp_databases import DatabaseFactory

RETENTION_DOC = (Path(__file__).parents[3] / "docs/operate/data-retention.md").read_text()
TABLES = "SELECT tablename FROM pg_tables WHERE schemaname IN ('public', 'dockyard') AND tablename !~ '_version$'"


def documented_tables(service: str) -> set[str]:
    lines = re.findall(r"^\| ([a-z, ]+) \| (`[^|]+`) \|", RETENTION_DOC, re.MULTILINE)
    cells = [tables for services, tables in lines if services == "all" or service in services]
    return {table for tables in cells for table in re.findall(r"`(\w+)`", tables)}


@pytest.mark.parametrize("service", SERVICE_NAMES)
async def test_retention_doc_lists_every_table(
    service: str, shared_database: DatabaseFactory
) -> None:
    tables = await rows(await shared_database(migrations_of(service)), TABLES)
    assert {table for (table,) in tables} == documented_tables(service)
