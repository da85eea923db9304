"""The console's repair of a parked call to an outside system, against a real participant."""

from pathlib import Path

from tests.cli.console.in_process_console import open_browser, read
from tests.framework.participant.parked_calls import REFUSED, keep_failing, list_calls
from tests.framework.participant.visas import SEED_SQL, Consulate
from tests.framework.participant.visas_replica import open_replica
from tests.support.temp_databases import DatabaseFactory


async def test_an_operator_resolves_a_parked_call(
    make_database: DatabaseFactory, tmp_path: Path
) -> None:
    url = await make_database("visas", seed_sql=SEED_SQL)
    async with (
        open_replica(url, Consulate()) as visas,
        open_browser(visas.running.service, tmp_path) as browser,
    ):
        assert "Took effect" not in await read(browser, "/repair")
        await visas.lose_response()
        await keep_failing(visas, REFUSED)
        assert "Took effect" in (page := await read(browser, "/repair")) and "Skip…" not in page

        (call,) = await list_calls(visas.running)
        form = {
            "kind": "message",
            "action": "took-effect",
            "targets": f"order:{call['message_id']}",
        }
        assert 'name="result"' in (await browser.post("/repair/review", data=form)).text
        form |= {
            "key": "console-test",
            "justification": "a",
            "evidence": "b",
            "result": '{"number": "7"}',
        }
        assert "1 done, 0 failed" in (await browser.post("/repair/apply", data=form)).text
        assert (await visas.send(), "olga" in await read(browser, "/repair/log")) == ("done", True)
