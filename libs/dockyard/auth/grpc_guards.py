"""Enforcement of gRPC access rules: tokens on the public port, and service identities on the internal one."""

import hmac
from collections.abc import Mapping
from typing import Any

import grpc

from dockyard.auth.grpc_rules import AccessRule
from dockyard.auth.tokens import TokenVerifier, parse_bearer
from dockyard.errors import PermissionDeniedError, UnauthenticatedError
from dockyard.request.caller import Caller
from dockyard.settings import ServiceSettings, split_list

ServicerContext = grpc.aio.ServicerContext[Any, Any]


async def authorise_client(
    rules: Mapping[str, AccessRule], verifier: TokenVerifier, method: str, context: ServicerContext
) -> Caller | None:
    """Check a call on the public port, and return its user, or None if the method allows anyone.

    Raises:
        UnauthenticatedError: If the token is missing or invalid.
        PermissionDeniedError: If the user may not call the method.
    """
    rule = rules.get(method, AccessRule())
    if rule.anyone:
        return None

    caller = await verifier.verify(_read_bearer(context))
    if rule.user_scopes is None:
        raise PermissionDeniedError(f"only other services may call {method}")
    caller.require(*rule.user_scopes)
    return caller


async def authorise_service(
    rules: Mapping[str, AccessRule],
    settings: ServiceSettings,
    method: str,
    context: ServicerContext,
) -> Caller:
    """Check a call on the internal port, and return the service that made it.

    Raises:
        UnauthenticatedError: If the call has no credential of a peer.
        PermissionDeniedError: If that service may not call the method.
    """
    rule = rules.get(method, AccessRule())
    names = (
        _read_certificate_names(context)
        if settings.tls_directory
        else [_find_secret_owner(settings, context)]
    )

    for name in names:
        is_caller = name.lower() in map(str.lower, settings.callers)
        is_peer = name in settings.peers
        if (rule.callers and is_caller) or (rule.peers and is_peer) or name.lower() in rule.readers:
            return Caller(name, is_service=True)

    place = "the topic's `readers`" if rule.readers else "`peers` in dockyard.toml"
    raise PermissionDeniedError(f"this service may not call {method}: check {place}")


def peer_metadata(settings: ServiceSettings, peer: str) -> tuple[tuple[str, str], ...]:
    """Return the gRPC metadata that identifies this service to a peer. With mTLS, the certificate does that."""
    if settings.tls_directory or peer not in settings.peer_secrets:
        return ()

    secret = split_list(settings.peer_secrets[peer])[0]
    return (("authorization", f"Bearer {secret}"),)


def _read_bearer(context: ServicerContext) -> str:
    metadata = context.invocation_metadata() or ()
    headers = [str(value) for name, value in metadata if name == "authorization"]
    return parse_bearer(headers)


def _read_certificate_names(context: ServicerContext) -> list[str]:
    return [name.decode(errors="replace") for name in context.peer_identities() or ()]


def _find_secret_owner(settings: ServiceSettings, context: ServicerContext) -> str:
    sent = _read_bearer(context).encode()
    for peer, secrets in settings.peer_secrets.items():
        if any(hmac.compare_digest(sent, secret.encode()) for secret in split_list(secrets)):
            return peer
    raise UnauthenticatedError("the credential is not in this service's PEER_SECRETS")
