"""Whatever a column holds arrives as it is, whether the driver encodes it or we do."""

import asyncio
from collections.abc import Sequence
from datetime import UTC, date, datetime
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from sqlalchemy import text

from libs.runtime.database import Database
from libs.runtime.sql import bigints, binaries, booleans, dates, instants, integers, texts
from libs.runtime.statements import compiled
from tests.conftest import MakeDatabase

# What PostgreSQL takes for text: no zeros, no halves of characters.
letters = st.text(st.characters(exclude_characters="\0", exclude_categories=["Cs"]), max_size=8)
words = letters | st.sampled_from(["", "NULL", "null", " a ", '"', "\\", '","', "{}", "a,b", "\\x41", "'"])
words |= st.sampled_from(["\n", "\\n", "\\\n", "\b", "\f", "\r", "\t", "\x01", "\\u0001", "\u2028", "/"])
COLUMNS = {
    "texts": (texts, words),
    "integers": (integers, st.integers(-(2**31), 2**31 - 1)),
    "bigints": (bigints, st.integers(-(2**63), 2**63 - 1)),
    "booleans": (booleans, st.booleans()),
    "binaries": (binaries, st.binary(max_size=8)),
    "instants": (instants, st.datetimes(datetime(1, 1, 2), datetime(9999, 12, 30), timezones=st.just(UTC))),  # noqa: DTZ001
    "dates": (dates, st.dates(date(1, 1, 1), date(9999, 12, 31))),
}


@pytest.mark.parametrize(("typed", "members"), COLUMNS.values(), ids=COLUMNS)
async def test_a_column_arrives_as_it_is(
    typed: Any, members: st.SearchStrategy[Any], make_database: MakeDatabase
) -> None:
    statement = text("SELECT one FROM unnest(:column) WITH ORDINALITY AS sent (one, place) ORDER BY place")
    statement = statement.bindparams(*typed("column"))
    assert compiled(statement).parameters[0][1], "the driver encodes it"
    database = Database.open(await make_database("columns"), 1, "test")

    async def sent(column: Sequence[Any]) -> list[Any]:
        async with database.read() as connection:
            return (await connection.execute(statement, {"column": column})).column()

    loop = asyncio.get_running_loop()

    @settings(max_examples=100)
    @given(st.lists(members | st.none(), max_size=5))
    def every_column(column: Sequence[Any]) -> None:
        assert asyncio.run_coroutine_threadsafe(sent(column), loop).result() == column

    await asyncio.to_thread(every_column)
    await database.close()


def test_what_a_condition_reads_for_each_row_is_the_drivers() -> None:
    asked = text("SELECT FROM unnest(:names, :ages) AS a (name, age) WHERE name <> ALL(:others) AND age = ANY(:ages)")
    made = compiled(asked.bindparams(*texts("names", "others"), *integers("ages")))
    assert [(name, encode is not None) for name, encode in made.parameters] == [
        ("names", True),
        ("ages", False),
        ("others", False),
    ]
