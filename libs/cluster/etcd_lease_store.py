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

from libs.cluster.lease_store import Member, lease_lost_error
from libs.kernel.errors import InDoubtError, UnavailableError

KEY_PREFIX = b"dockyard/members/"
# Each endpoint is asked once, and has so long.
ENDPOINT_TIMEOUT_SECONDS = 1.0


class EtcdLeaseStore:
    """`url` is `etcd://host:port,host:port`, with the service's name as its path."""

    def __init__(self, url: str, ttl_seconds: float, verify: ssl.SSLContext | None = None) -> None:
        """`verify` says how endpoints are known, and what they are shown; without it there is no TLS."""
        hosts, _, service = url.removeprefix("etcd://").partition("/")
        scheme = "https" if verify else "http"
        self._endpoints = [f"{scheme}://{host}" for host in hosts.split(",")]
        self._prefix = KEY_PREFIX + service.encode() + b"/"
        # etcd counts whole seconds.
        self.ttl_seconds = float(math.ceil(ttl_seconds))
        self._client = httpx.AsyncClient(timeout=ENDPOINT_TIMEOUT_SECONDS, verify=verify or True, trust_env=False)
        # By the tokens: which keys those are, and which leases keep them.
        self._keys: dict[int, str] = {}
        self._lease_ids: dict[int, str] = {}

    async def close(self) -> None:
        await self._client.aclose()

    async def acquire(self, process: str) -> int:
        lease_id = (await self._post("lease/grant", {"TTL": str(int(self.ttl_seconds))}))["ID"]
        key = _encode_base64(self._prefix + secrets.token_hex(8).encode())
        response = await self._post(
            "kv/put", {"key": key, "value": _encode_base64(process.encode()), "lease": lease_id}
        )
        token = int(response["header"]["revision"])
        self._keys[token], self._lease_ids[token] = key, lease_id
        return token

    async def renew(self, token: int) -> Sequence[Member]:
        keepalive = await self._post("lease/keepalive", {"ID": self._lease_ids.get(token, "0")})
        if int(keepalive.get("result", {}).get("TTL", 0)) <= 0:
            raise lease_lost_error(token)
        # Below the prefix with its last byte raised.
        range_end = self._prefix[:-1] + bytes([self._prefix[-1] + 1])
        response = await self._post(
            "kv/range", {"key": _encode_base64(self._prefix), "range_end": _encode_base64(range_end)}
        )
        members = {int(item["create_revision"]): item for item in response.get("kvs", ())}
        if token not in members:
            raise lease_lost_error(token)
        self._keys = {item: member["key"] for item, member in members.items()}
        return [Member(item, _decode_base64(members[item].get("value", "")).decode()) for item in sorted(members)]

    async def release(self, token: int) -> None:
        if key := self._keys.pop(token, None):
            await self._post("kv/deleterange", {"key": key})

    async def _post(self, path: str, body: Mapping[str, str]) -> Any:
        """The first answer that is one. Raises Unavailable, or InDoubt where a request may have been heard."""
        error: Exception | None = None
        is_sent = False
        for endpoint in [*self._endpoints]:
            try:
                response = await self._client.post(f"{endpoint}/v3/{path}", json=body)
            except httpx.HTTPError as http_error:
                error, is_sent = (
                    http_error,
                    is_sent or not isinstance(http_error, httpx.ConnectError | httpx.ConnectTimeout),
                )
            else:
                if response.is_success:
                    return response.json()
                error = UnavailableError(f"{response.status_code}: {response.text[:200]}")
            # The next question begins with somebody else.
            self._endpoints.append(self._endpoints.pop(0))
        error_type = InDoubtError if is_sent else UnavailableError
        raise error_type(
            f"no etcd of {len(self._endpoints)} answers: {error!r}", code="lease-store-unavailable"
        ) from error


def _encode_base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def _decode_base64(text: str) -> bytes:
    return base64.b64decode(text)
