"""Rate limiting: each client may place three orders at once, and then one every 20 seconds.

This is the generic cell rate algorithm (GCRA). Redis has one key for each client, with the time at
which its quota will be full again. Each request moves that time 20 seconds ahead, and is refused if
the time would be more than a minute away. All replicas run the same script, so they share a quota.

Left out, and what would go wrong:

- A limit without Redis. If Redis fails, or does not respond in half a second, the request passes.
  An overloaded process can miss that time too. If a limit guards passwords, respond with 503.
- A breaker (circuit_breaker.py). While Redis hangs, every request waits for that half second.
- Authentication. A client is an IP address, so an office shares a quota, and an IPv6 host has many.
  Behind a proxy, set uvicorn's FORWARDED_ALLOW_IPS, or all clients have the proxy's address.
- Free retries. The retry of an accepted order uses the quota too, and can be refused.
- Care for Redis's data and clock. If Redis loses its keys, all quotas are full again. If its clock
  is set back, recent clients wait for that much longer.
"""

import asyncio
import logging
import math
import os

from fastapi import Depends, FastAPI, HTTPException, Request
from redis.asyncio import BlockingConnectionPool, Redis
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff
from redis.exceptions import RedisError

logger = logging.getLogger(__name__)

# Redis runs a script atomically. With a separate GET and SET, concurrent requests would all pass.
GCRA_SCRIPT = """
local interval_ms = tonumber(ARGV[1])
local window_ms = tonumber(ARGV[2])

-- The clocks of the replicas differ, so use the clock of Redis.
local time = redis.call('TIME')
local now_ms = time[1] * 1000 + math.floor(time[2] / 1000)

local full_at_ms = tonumber(redis.call('GET', KEYS[1])) or now_ms
local ahead_ms = math.max(full_at_ms - now_ms, 0) + interval_ms

-- A refusal stores nothing. Otherwise a client that keeps trying would never pass.
if ahead_ms > window_ms then
    return ahead_ms - window_ms
end

-- A missing key means a full quota, so the key can expire at that time.
redis.call('SET', KEYS[1], now_ms + ahead_ms, 'PX', ahead_ms)
return 0
"""


async def use_quota(redis: Redis, key: str, quota: int, interval_ms: int) -> float:
    """Count a request and return 0, or return the seconds until the key's quota allows one."""
    script = redis.register_script(GCRA_SCRIPT)
    wait_ms: int = await script(keys=[key], args=[interval_ms, quota * interval_ms])
    return wait_ms / 1000


# One use: a limit on new orders.

REDIS_URL = os.getenv("REDIS_URL", "redis://127.0.0.1")
REDIS_TIMEOUT_SECONDS = float(os.getenv("REDIS_TIMEOUT_SECONDS", "0.5"))

# The default pool raises an error if all its connections are in use, so a burst would pass.
# Without the retry, each connection that Redis has closed would let one request pass.
# `limit_orders` sets one timeout for the connection, the command and the retry.
pool = BlockingConnectionPool.from_url(
    REDIS_URL, retry=Retry(NoBackoff(), retries=1), socket_timeout=None
)
redis = Redis(connection_pool=pool)
app = FastAPI()


async def limit_orders(request: Request) -> None:
    address = request.client.host if request.client else "unknown"
    key = f"rate:orders:{address}"

    try:
        async with asyncio.timeout(REDIS_TIMEOUT_SECONDS):
            wait_seconds = await use_quota(redis, key, quota=3, interval_ms=20_000)
    except (RedisError, TimeoutError) as error:
        # A refusal here would turn an outage of Redis into an outage of the shop.
        logger.warning("the rate limit was not checked: %r", error)
        return

    if wait_seconds > 0:
        # Round up, or a client that obeys the header would be refused again.
        retry_after = {"Retry-After": str(math.ceil(wait_seconds))}
        raise HTTPException(429, "too many orders; retry later", retry_after)


@app.post("/orders", status_code=202, dependencies=[Depends(limit_orders)])
async def place_order() -> dict[str, str]:
    return {"status": "accepted"}
