"""Leases of etcd, which several machines agree on: for those who have one, and do not trust one database with this.

A member is a key that its lease keeps; the revision at which it was made is the fencing token. Spoken to in JSON, as
etcd's own gateway has it. Where one endpoint does not answer, the next is asked.
"""

import base64
import math
import secrets
import ssl
from collections.abc import Mapping, Sequence
from typing import Any

import httpx

from libs.coordination.leases import Member, lost
from libs.kernel.errors import InDoubt, Unavailable

PREFIX = b"dockyard/members/"
# Each endpoint is asked once, and has so long.
ENDPOINT_SECONDS = 1.0


class EtcdLeases:
    """`url` is `etcd://host:port,host:port`, with the service's name as its path."""

    def __init__(self, url: str, seconds: float, verify: ssl.SSLContext | None = None) -> None:
        """`verify` says how endpoints are known, and what they are shown; without it there is no TLS."""
        hosts, _, service = url.removeprefix("etcd://").partition("/")
        scheme = "https" if verify else "http"
        self._endpoints = [f"{scheme}://{host}" for host in hosts.split(",")]
        self._prefix = PREFIX + service.encode() + b"/"
        # etcd counts whole seconds.
        self.seconds = float(math.ceil(seconds))
        self._client = httpx.AsyncClient(timeout=ENDPOINT_SECONDS, verify=verify or True, trust_env=False)
        # By the tokens: which keys those are, and which leases keep them.
        self._keys: dict[int, str] = {}
        self._leases: dict[int, str] = {}

    async def close(self) -> None:
        await self._client.aclose()

    async def join(self, process: str) -> int:
        lease = (await self._ask("lease/grant", {"TTL": str(int(self.seconds))}))["ID"]
        key = _text(self._prefix + secrets.token_hex(8).encode())
        made = await self._ask("kv/put", {"key": key, "value": _text(process.encode()), "lease": lease})
        token = int(made["header"]["revision"])
        self._keys[token], self._leases[token] = key, lease
        return token

    async def renew(self, token: int) -> Sequence[Member]:
        kept = await self._ask("lease/keepalive", {"ID": self._leases.get(token, "0")})
        if int(kept.get("result", {}).get("TTL", 0)) <= 0:
            raise lost(token)
        # Below the prefix with its last byte raised.
        end = self._prefix[:-1] + bytes([self._prefix[-1] + 1])
        found = await self._ask("kv/range", {"key": _text(self._prefix), "range_end": _text(end)})
        members = {int(one["create_revision"]): one for one in found.get("kvs", ())}
        if token not in members:
            raise lost(token)
        self._keys = {one: member["key"] for one, member in members.items()}
        return [Member(one, _bytes(members[one].get("value", "")).decode()) for one in sorted(members)]

    async def leave(self, token: int) -> None:
        if key := self._keys.pop(token, None):
            await self._ask("kv/deleterange", {"key": key})

    async def _ask(self, what: str, body: Mapping[str, str]) -> Any:
        """The first answer that is one. Raises Unavailable, or InDoubt where a request may have been heard."""
        error: Exception | None = None
        is_sent = False
        for endpoint in [*self._endpoints]:
            try:
                answer = await self._client.post(f"{endpoint}/v3/{what}", json=body)
            except httpx.HTTPError as failed:
                error, is_sent = failed, is_sent or not isinstance(failed, httpx.ConnectError | httpx.ConnectTimeout)
            else:
                if answer.is_success:
                    return answer.json()
                error = Unavailable(f"{answer.status_code}: {answer.text[:200]}")
            # The next question begins with somebody else.
            self._endpoints.append(self._endpoints.pop(0))
        kind = InDoubt if is_sent else Unavailable
        raise kind(f"no etcd of {len(self._endpoints)} answers: {error!r}", code="lease-store-unavailable") from error


def _text(plain: bytes) -> str:
    return base64.b64encode(plain).decode()


def _bytes(text: str) -> bytes:
    return base64.b64decode(text)
