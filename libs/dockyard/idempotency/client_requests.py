"""The parts of a fingerprint that come from the HTTP request or the gRPC call that is being handled."""

from collections.abc import Iterable

from dockyard.idempotency.fingerprints import Circumstances, Fingerprint
from dockyard.idempotency.key_claims import KeyClaims
from dockyard.request.caller import ClientKey
from dockyard.request.metadata import current_request


def with_client_request(
    values: Fingerprint, key: str, operation: str, *, is_explicit: bool
) -> Fingerprint:
    """Add the circumstances of the current request, and the digest of the HTTP request that carried `key`, if one did.

    A route that passes one key with two different requests for the same operation has reused it, so the second request
    does not get the digest.

    Args:
        values: The result of `fingerprint_of`.
        key: The client's idempotency key.
        operation: The name of the command, action or saga.
        is_explicit: True if the application has chosen the values with the argument `fingerprint`.
    """
    digests = [values.stored]
    if isinstance(key, ClientKey):
        first_use = key.first_uses.setdefault(operation, values.stored)
        if first_use == values.stored:
            digests.append(key.http_digest)

    return with_circumstances(digests, key, is_decided_by_values=is_explicit)


def with_circumstances(
    digests: Iterable[bytes], key: str, *, is_decided_by_values: bool = False
) -> Fingerprint:
    """Return the fingerprint of some content with the current request's host, declared headers, scopes and claims.

    The parameters of its URL count only for the client's own key. The application may use one key for many URLs.
    """
    request = current_request()
    scopes = request.caller.scopes if request.caller else ()
    claims = KeyClaims(request.caller.claim_reads, key) if request.caller else None
    url_values = key.url_values if isinstance(key, ClientKey) else {}

    headers = {**request.read_key_headers(), **url_values}
    circumstances = Circumstances.of(headers, scopes, is_decided_by_values=is_decided_by_values)
    return Fingerprint.join(digests, circumstances, claims)
