"""A dead letter that a test inserts into a running platform."""

import asyncio

import asyncpg

INSERT_DEAD_LETTER = """
    INSERT INTO dockyard.jobs (kind, key, attributes, error, parked)
    VALUES ('event:retired', 'ord_1', '{"id": "evt_1", "type": "OrderConfirmed", "stream": "orders:order:0"}', $1, true)
"""


def insert_dead_letter(url: str) -> None:
    async def insert() -> None:
        connection = await asyncpg.connect(url)
        await connection.execute(INSERT_DEAD_LETTER, "the handler failed")
        await connection.close()

    asyncio.run(insert())
