"""The console's repair of a parked call to an outside system, against a real participant."""

from pathlib import Path

from tests.cli.console.in_process_console import open_browser, read
from tests.framework.participant.parked_calls import REFUSED, keep_failing, list_calls, repair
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


async def test_a_retried_call_is_done_only_when_it_has_finished(
    make_database: DatabaseFactory, tmp_path: Path
) -> None:
    url = await make_database("visas", seed_sql=SEED_SQL)
    async with (
        open_replica(url, Consulate()) as visas,
        open_browser(visas.running.service, tmp_path) as browser,
    ):
        await visas.lose_response()
        await keep_failing(visas, REFUSED)
        (call,) = await list_calls(visas.running)
        form = {"kind": "message", "action": "retry", "targets": f"order:{call['message_id']}"}
        confirmed = form | {"key": "console-test", "justification": "it may work now"}

        async def post(path: str, data: dict[str, str]) -> str:
            return (await browser.post(f"/repair/{path}", data=data)).text

        assert "1 queued, 0 done, 0 failed" in await post("apply", confirmed)
        assert "1 queued, 0 done, 0 failed" in await post("outcomes", form)
        assert ">queued</span>" in await read(browser, "/repair/log")

        await keep_failing(visas, REFUSED, attempts=1)
        assert "it has failed again" in await post("outcomes", form)
        assert "Still being retried" in await read(browser, "/repair")

        await keep_failing(visas, REFUSED)
        assert "it is a dead letter again" in await post("outcomes", form)

        refusal = (await repair(visas.running, "skip")).json()["detail"]
        review = await post("review", form | {"action": "skip"})
        assert "This action would be refused" in review and refusal in review

        (await repair(visas.running, "no-effect")).raise_for_status()
        assert "0 done, 0 failed, 1 unknown" in await post("outcomes", form)


async def test_a_dry_run_that_the_service_lacks_is_not_checked(
    make_database: DatabaseFactory, tmp_path: Path
) -> None:
    url = await make_database("visas", seed_sql=SEED_SQL)
    async with (
        open_replica(url, Consulate()) as visas,
        open_browser(visas.running.service, tmp_path, has_dry_runs=False) as browser,
    ):
        await visas.lose_response()
        await keep_failing(visas, REFUSED)
        (call,) = await list_calls(visas.running)
        form = {"kind": "message", "action": "retry", "targets": f"order:{call['message_id']}"}

        review = (await browser.post("/repair/review", data=form)).text

        assert "Not checked" in review and "order runs an earlier release" in review
        assert "Retry 1 dead letter</button>" in review
