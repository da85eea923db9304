"""The console's pages for waiting sagas and timers, against a real coordinator."""

import re
from collections.abc import AsyncIterator
from datetime import timedelta
from pathlib import Path

import httpx
import pytest
import pytest_asyncio

from dockyard import SagaRun, ServiceSettings, Transaction
from dockyard.admin import transactions as admin_service
from dockyard_cli.console import app
from tests.cli.console.in_process_console import open_browser, read
from tests.framework.saga.loans import (
    DECLINED,
    THREE_DAYS,
    Application,
    Loans,
    Review,
    declare_approval,
    new_saga,
)
from tests.framework.saga.trips_fixtures import hotels, settings
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

__all__ = ["hotels", "settings"]

SAGA, APPROVAL = declare_approval()
TARGET_FIELD = re.compile(r'name="targets" value="order:([^"]+)"')
STATE_COUNT = re.compile(r'>(\w+) <span class="badge[^"]*">([\d+]+)</span></a>')


@pytest_asyncio.fixture
async def loans(settings: ServiceSettings) -> AsyncIterator[Loans]:
    """Provide a coordinator that has one timer."""
    loans = Loans(SAGA)

    @loans.service.command()
    async def remind(tx: Transaction, application: Application) -> None: ...

    async with loans.running(settings):
        async with loans.service.transaction() as tx:
            tx.schedule(remind, Application(), after=timedelta(days=30), key="loan_7")
        yield loans


@pytest_asyncio.fixture
async def browser(loans: Loans, tmp_path: Path) -> AsyncIterator[httpx.AsyncClient]:
    async with open_browser(loans.service, tmp_path) as http:
        yield http


async def test_an_operator_finds_a_waiting_saga_and_signals_it(
    loans: Loans, browser: httpx.AsyncClient
) -> None:
    loan_id = await loans.start_waiting()

    assert "waiting for the signal for approval until" in await read(
        browser, "/transactions?state=waiting"
    )
    assert loan_id not in await read(browser, "/repair?state=active")
    for typed in (
        "/transactions?state=Waiting&service=Order",
        "/repair?state=WAITING&reason=approval+until++",
    ):
        assert loan_id in await read(browser, typed)
    page = await read(browser, f"/transactions/{loan_id}")
    assert re.findall(r'<button name="action" value="(\w+)"', page) == ["signal", "compensate"]
    assert "in 3 d</time>" in page

    form = {"kind": "transaction", "action": "signal", "targets": f"order:{loan_id}"}
    assert (
        "approval takes Review (is_approved)"
        in (await browser.post("/repair/review", data=form)).text
    )
    form |= {"key": "console-test", "justification": "declined by phone"}
    results = [
        (await browser.post("/repair/apply", data=form | {"signal": signal})).text
        for signal in ("no", '{"approved": false}', '{"is_approved": false}')
    ]

    assert "must be a JSON object" in results[0] and "unknown fields: approved" in results[1]
    assert "accepted" in results[2]
    assert (await loans.wait(loan_id))[APPROVAL] == DECLINED
    assert "approval signalled by olga" in await read(browser, f"/transactions/{loan_id}")


async def test_a_refused_signal_keeps_its_form_beside_the_accepted_ones(
    loans: Loans, browser: httpx.AsyncClient
) -> None:
    waiting, aborted = await loans.start_waiting(), await loans.start_waiting()
    await loans.abort(aborted)
    form = {"kind": "transaction", "action": "signal"}
    form |= {"key": "console-test", "justification": "by phone", "signal": "{}"}
    both = form | {"targets": [f"order:{waiting}", f"order:{aborted}"]}

    dry_run = (await browser.post("/repair/review", data=both)).text
    result = (await browser.post("/repair/apply", data=both)).text

    assert "1 of 2 would be refused" in dry_run and "the signal for approval is too late" in dry_run
    assert TARGET_FIELD.findall(dry_run) == [waiting]
    assert "1 done, 1 failed" in result and 'value="by phone"' in result
    assert TARGET_FIELD.findall(result) == [aborted]


async def test_invalid_input_returns_the_form_with_that_input(
    loans: Loans, browser: httpx.AsyncClient
) -> None:
    form = {"kind": "transaction", "action": "signal", "key": "console-test"}
    form["targets"] = f"order:{await loans.start_waiting()}"

    for fields, message in (
        ({"justification": "  "}, "The reason is missing."),
        ({"justification": "a\tb"}, "The reason must not contain a tab"),
        ({"justification": "a" * 1001}, "The reason is longer than 1,000 characters."),
        ({"step": "approval?"}, "The name of the wait must not contain “?”."),
        ({"step": "review"}, "must name a wait for a signal in saga"),
        ({"signal": "[]"}, "The signal must be a JSON object"),
    ):
        typed = {"justification": "by phone", "signal": "{}", **fields}
        response = await browser.post("/repair/apply", data=form | typed)

        assert response.status_code == 400 and message in response.text
        for name, value in typed.items():
            assert f'name="{name}" value="{value}"' in response.text


async def test_an_invalid_filter_returns_its_page_with_the_input(
    browser: httpx.AsyncClient,
) -> None:
    for path, name, value, message in (
        ("/transactions", "kind", "a b", "The kind must not contain a space."),
        ("/transactions", "key", "é", "The business key must not contain “é”."),
        ("/transactions", "find", "loan_0", "No transaction has the id loan_0."),
        ("/timers", "command", "a b", "The command must not contain a space."),
    ):
        page = await read(browser, f"{path}?{name}={value}")
        assert message in page and f'name="{name}" value="{value}"' in page


async def test_timers_are_listed_and_filtered(browser: httpx.AsyncClient) -> None:
    page = await read(browser, "/timers")

    assert "loan_7" in page and "in 30 d</time>" in page
    assert "No timers" in await read(browser, "/timers?command=expire")


async def test_the_list_counts_every_unfinished_saga_but_only_the_latest_ended_ones(
    loans: Loans, browser: httpx.AsyncClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def read_counts() -> dict[str, str]:
        page = await read(browser, "/transactions")
        return {state: count for state, count in STATE_COUNT.findall(page) if count != "0"}

    _, aborted, *approved = [await loans.start_waiting() for _ in range(4)]
    await loans.abort(aborted)
    for loan_id in approved:
        await loans.signal(loan_id, APPROVAL)
    for loan_id in (aborted, *approved):
        await loans.wait(loan_id)
    unfinished = {"Unfinished": "1", "Waiting": "1"}

    assert await read_counts() == {"All": "4", **unfinished, "Completed": "2", "Compensated": "1"}
    monkeypatch.setattr(admin_service, "MAX_COUNTED_ROWS", 2)
    assert await read_counts() == {
        "All": "3+",
        **unfinished,
        "Completed": "2+",
        "Compensated": "0+",
    }


async def test_a_tab_is_hidden_until_the_system_can_fill_it(
    settings: ServiceSettings, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(app, "TIMER_CHECK_INTERVAL_SECONDS", 0)
    monkeypatch.setattr(app, "TIMER_CHECK_TIMEOUT_SECONDS", WAIT_TIMEOUT_SECONDS)
    loans = Loans(SAGA)

    @loans.service.command()
    async def remind(tx: Transaction, application: Application) -> None: ...

    async with loans.running(settings), open_browser(loans.service, tmp_path) as browser:
        path = f"/transactions/{await loans.start_waiting()}?tab=logs"
        before = await read(browser, path)
        async with loans.service.transaction() as tx:
            tx.schedule(remind, Application(), after=timedelta(days=30), key="loan_7")
        after = await read(browser, path)

    assert (
        re.findall(r"tab=(\w+)#details", before) == ["timeline"]
        and "Search your logs for" in before
    )
    assert ">Timers</a>" not in before and ">Timers</a>" in after


async def test_a_saga_past_its_pivot_cannot_be_compensated(
    settings: ServiceSettings, tmp_path: Path
) -> None:
    saga = new_saga()

    @saga.pivot
    async def grant(tx: Transaction, run: SagaRun[Application]) -> None: ...

    saga.wait("approval", signal=Review, timeout=THREE_DAYS, default=DECLINED)
    async with (
        Loans(saga).running(settings) as loans,
        open_browser(loans.service, tmp_path) as browser,
    ):
        page = await read(browser, f"/transactions/{await loans.start_waiting()}")
    assert re.findall(r'<button name="action" value="(\w+)"', page) == ["signal"]


async def test_a_dry_run_that_the_coordinator_lacks_is_not_checked(
    loans: Loans, tmp_path: Path
) -> None:
    form = {"kind": "transaction", "action": "compensate"}
    form["targets"] = f"order:{await loans.start_waiting()}"

    async with open_browser(loans.service, tmp_path, has_dry_runs=False) as browser:
        review = (await browser.post("/repair/review", data=form)).text

    assert "Not checked" in review and "order runs an earlier release" in review
    assert "Compensate 1 transaction</button>" in review
