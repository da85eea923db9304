"""The console's report of a stopped projection, against a real service."""

from pathlib import Path

from tests.cli.console.in_process_console import open_browser, read
from tests.framework.eventsourcing.faulty_projection import (
    SCHEMA,
    Shop,
    quote_email,
    wait_for_stop,
)
from tests.support.temp_databases import DatabaseFactory


async def test_the_repair_page_names_the_event(
    make_database: DatabaseFactory, tmp_path: Path
) -> None:
    url = await make_database("joined", seed_sql=SCHEMA.split(";"))
    shop = Shop({"odd": quote_email})
    async with shop.run(url) as running, open_browser(shop.service, tmp_path) as browser:
        assert "has stopped at" not in await read(browser, "/repair")

        await shop.sell("odd")
        await wait_for_stop(running, 1)

        page = await read(browser, "/repair")
        assert "has stopped at Placed" in page
        assert "cannot parse" in page
