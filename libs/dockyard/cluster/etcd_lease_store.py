"""A lease store backed by etcd, as a replicated alternative to storing leases in the service's database.

Each member is a key attached to an etcd lease, and the key's creation revision is the fencing token. Requests use
etcd's JSON gateway and fail over to the next endpoint. See docs/replicas.md.
"""

import base64
import math
import secrets
import ssl
from collections.abc import Mapping, Sequence
from typing import Any

import httpx

from dockyard.cluster.lease_store import Member, lease_lost_error
from dockyard.errors import InDoubtError, UnavailableError

KEY_PREFIX = b"dockyard/members/"
# Timeout per endpoint. A request tries each endpoint at most once.
ENDPOINT_TIMEOUT_SECONDS = 1.0


class EtcdLeaseStore:
    """A store for replica leases and fencing tokens that is backed by an etcd cluster.

    Args:
        url: The endpoints and the service name, as `etcd://host:port,host:port/service`.
        ttl_seconds: The lease duration, rounded up to whole seconds.
        verify: TLS context with the trusted CAs and, for mTLS, the client certificate. None disables TLS.
    """

    def __init__(self, url: str, ttl_seconds: float, verify: ssl.SSLContext | None = None) -> None:
        hosts, _, service = url.removeprefix("etcd://").partition("/")
        scheme = "https" if verify else "http"
        self._endpoints = [f"{scheme}://{host}" for host in hosts.split(",")]
        self._prefix = KEY_PREFIX + service.encode() + b"/"
        # etcd accepts TTLs in whole seconds only.
        self.ttl_seconds = float(math.ceil(ttl_seconds))
        self._client = httpx.AsyncClient(timeout=ENDPOINT_TIMEOUT_SECONDS, verify=verify or True, trust_env=False)
        # The etcd key and the etcd lease ID of each fencing token.
        self._keys: dict[int, str] = {}
        self._lease_ids: dict[int, str] = {}

    async def close(self) -> None:
        """Close the HTTP connections to etcd."""
        await self._client.aclose()

    async def acquire(self, process: str) -> int:
        """Create an etcd lease and a member key for the process, and return the fencing token."""
        lease_id = (await self._post("lease/grant", {"TTL": str(int(self.ttl_seconds))}))["ID"]
        key = _encode_base64(self._prefix + secrets.token_hex(8).encode())
        response = await self._post(
            "kv/put", {"key": key, "value": _encode_base64(process.encode()), "lease": lease_id}
        )
        token = int(response["header"]["revision"])
        self._keys[token], self._lease_ids[token] = key, lease_id
        return token

    async def renew(self, token: int) -> Sequence[Member]:
        """Extend a replica's etcd lease and return all live replicas, ordered by fencing token.

        Raises:
            UnavailableError: With the code `lease-lost`, if the lease has expired or was released.
        """
        keepalive = await self._post("lease/keepalive", {"ID": self._lease_ids.get(token, "0")})
        if int(keepalive.get("result", {}).get("TTL", 0)) <= 0:
            raise lease_lost_error(token)
        # etcd selects a prefix as a range that ends at the prefix with its last byte incremented.
        range_end = self._prefix[:-1] + bytes([self._prefix[-1] + 1])
        response = await self._post(
            "kv/range", {"key": _encode_base64(self._prefix), "range_end": _encode_base64(range_end)}
        )
        members = {int(item["create_revision"]): item for item in response.get("kvs", ())}
        if token not in members:
            raise lease_lost_error(token)
        self._keys = {item: member["key"] for item, member in members.items()}
        return [Member(item, base64.b64decode(members[item].get("value", "")).decode()) for item in sorted(members)]

    async def release(self, token: int) -> None:
        """End a lease by deleting its member key from etcd."""
        if key := self._keys.pop(token, None):
            await self._post("kv/deleterange", {"key": key})

    async def _post(self, path: str, body: Mapping[str, str]) -> Any:
        """Send a request to each etcd endpoint in turn, and return the first successful JSON response.

        Raises:
            UnavailableError: If every endpoint was unreachable or returned an error.
            InDoubtError: If no endpoint succeeded, but one may have received the request without responding.
        """
        error: Exception | None = None
        may_have_been_sent = False
        for endpoint in [*self._endpoints]:
            try:
                response = await self._client.post(f"{endpoint}/v3/{path}", json=body)
            except httpx.HTTPError as http_error:
                error = http_error
                may_have_been_sent |= not isinstance(error, httpx.ConnectError | httpx.ConnectTimeout)
            else:
                if response.is_success:
                    return response.json()
                error = UnavailableError(f"{response.status_code}: {response.text[:200]}")
            # Move the failed endpoint to the end, so that the next request tries another one first.
            self._endpoints.append(self._endpoints.pop(0))
        error_type = InDoubtError if may_have_been_sent else UnavailableError
        raise error_type(
            f"all {len(self._endpoints)} etcd endpoints failed: {error!r}", code="lease-store-unavailable"
        ) from error


def _encode_base64(data: bytes) -> str:
    return base64.b64encode(data).decode()
