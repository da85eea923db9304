"""The claims that must be equal in two requests with one idempotency key, because they may select a tenant.

The record of a key has a digest of each claim that the first request has read. A retry is compared by what its token
has, and not by what it has read, because its handler does not run. See docs/reference/handlers.md.
"""

import hashlib
from collections.abc import Mapping, Set
from typing import Any

from dockyard.request.claims import ClaimReads

# These describe one token or one session, and may differ in a renewed token. They never count.
RENEWED_CLAIMS = frozenset({
    # Times.
    "auth_time", "exp", "expires_in", "fva", "iat", "nbf", "pwd_exp", "rat", "updated_at",
    # Ids of the token or the session.
    "aio", "at_hash", "c_hash", "cnf", "event_id", "jti", "login_hint", "nonce", "origin_jti", "rh", "rt_hash",
    "s_hash", "session_id", "session_state", "sid", "uti", "xms_ftd",
    # How and where the session began.
    "acr", "amr", "ipaddr",
})  # fmt: skip
# These are lists that are written as one text, with spaces.
WORD_LIST_CLAIMS = frozenset({"scope", "scp"})
# Stands for the list of all names, which a request has read if it has iterated over its claims.
ALL_NAMES = "\0names"

DIGEST_BYTES = 8
MISSING = b""


class KeyClaims:
    """The claims of a request that has an idempotency key. Stored digests depend on this class.

    The key is a part of each digest. Without the key, a stored digest cannot be tested against a list of addresses.
    """

    def __init__(self, reads: ClaimReads, key: str) -> None:
        self._reads = reads
        self._key = str(key)

    def digest_reads(self) -> dict[bytes, bytes]:
        """Return the digests of the claims that the request has read so far, by the digests of their names."""
        names = self._reads.names - RENEWED_CLAIMS
        if self._reads.has_listed_names:
            names.add(ALL_NAMES)
        if not names:
            return {}

        present = self.digest_all()
        name_digests = sorted(map(self._digest, names))
        return {name: present.get(name, MISSING) for name in name_digests}

    def digest_all(self) -> dict[bytes, bytes]:
        """Return the digests of all claims that can count, whether or not the request has read them."""
        values = self._reads.load_values()
        counted = {name: value for name, value in values.items() if name not in RENEWED_CLAIMS}
        counted[ALL_NAMES] = list(counted)

        for name in counted.keys() & WORD_LIST_CLAIMS:
            if isinstance(counted[name], str):
                counted[name] = counted[name].split()

        return {
            self._digest(name): self._digest((name, _normalise(value)))
            for name, value in counted.items()
        }

    def conflicts_with(self, recorded: Mapping[bytes, bytes]) -> bool:
        """Return whether a claim that the first request has read is different in this request, or only in one."""
        if not recorded:
            return False

        present = self.digest_all()
        return any(present.get(name, MISSING) != digest for name, digest in recorded.items())

    def _digest(self, value: object) -> bytes:
        return hashlib.sha256(ascii((self._key, value)).encode()).digest()[:DIGEST_BYTES]


def _normalise(value: Any) -> Any:
    """Sort the contents of a claim, because a provider lists roles and groups in any order."""
    if isinstance(value, Mapping):
        return {name: _normalise(value[name]) for name in sorted(value, key=ascii)}
    if isinstance(value, Set | list | tuple):
        return sorted(map(_normalise, value), key=ascii)
    return value
