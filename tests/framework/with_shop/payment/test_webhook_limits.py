"""Tests of the limits on the webhook route, which needs no token."""

import base64
from collections import Counter

from standardwebhooks import Webhook

from dockyard.clock import SystemClock
from payment.main import service
from tests.support.fakes.manual_clock import ManualClock
from tests.support.running_service import run_service
from tests.support.shop_settings import PRIVATE_KEY
from tests.support.temp_databases import DatabaseFactory

SECRET, OTHER_SECRET = (
    f"whsec_{base64.b64encode(letter * 24).decode()}" for letter in (b"a", b"b")
)
BODY = '{"data": {"reference": "pay_1"}}'


async def test_floods_of_forged_and_repeated_webhooks_block_no_new_one(
    make_database: DatabaseFactory,
) -> None:
    async with run_service(
        service,
        await make_database("payment", service.migrations),
        clock=ManualClock(),
        peers={"psp": "http://127.0.0.1:1"},
        card_private_keys=PRIVATE_KEY,
        psp_api_key="key",
        psp_webhook_secret=SECRET,
    ) as payment:

        async def send(webhook_id: str, secret: str, count: int) -> Counter[int]:
            now = SystemClock().now()
            headers = {
                "webhook-id": webhook_id,
                "webhook-timestamp": str(int(now.timestamp())),
                "webhook-signature": Webhook(secret).sign(webhook_id, now, BODY),
            }
            responses = [
                await payment.http.post("/v1/webhooks/psp", content=BODY, headers=headers)
                for _ in range(count)
            ]
            return Counter(response.status_code for response in responses)

        assert await send("msg_1", OTHER_SECRET, 101) == {401: 100, 429: 1}
        assert await send("msg_1", SECRET, 21) == {204: 20, 429: 1}
        assert await send("msg_2", SECRET, 1) == {204: 1}
