"""The decorators with which a gRPC method declares an access rule."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from typing import Any

from google.protobuf import descriptor_pool

from dockyard.errors import StartupError

_RULE_ATTRIBUTE = "_dockyard_access_rule"


@dataclass(frozen=True, slots=True)
class AccessRule:
    """The callers that a gRPC method allows. The default allows none.

    Attributes:
        anyone: Any client of the public port, without a token.
        user_scopes: Users with all of these scopes, or None for no user.
        callers: The services in the setting `CALLERS`, on the internal port.
        peers: The services in the setting `PEERS`, on the internal port.
        readers: The services with these names, on the internal port.
    """

    anyone: bool = False
    user_scopes: tuple[str, ...] | None = None
    callers: bool = False
    peers: bool = False
    readers: frozenset[str] = frozenset()

    @property
    def allows_clients(self) -> bool:
        """Whether the method is served on the public port."""
        return self.anyone or self.user_scopes is not None

    @property
    def allows_services(self) -> bool:
        """Whether the method is served on the internal port."""
        return self.callers or self.peers or bool(self.readers)


def allow_users[F: Callable[..., Any]](*scopes: str) -> Callable[[F], F]:
    """Allow users whose token grants all of the scopes to call a gRPC method. Without scopes, allow any user.

    The client sends the metadata `authorization: Bearer TOKEN`. A call without a valid token fails with
    UNAUTHENTICATED, and one without the scopes with PERMISSION_DENIED. A stream is checked when it opens.
    """
    if not all(isinstance(scope, str) for scope in scopes):
        raise TypeError("`allow_users` takes scopes: write `@allow_users()` to allow any user")
    return lambda method: _allow_clients(method, user_scopes=scopes)


def allow_anyone[F: Callable[..., Any]](method: F) -> F:
    """Allow any client to call a unary gRPC method, without a token. On a streaming method, it stops the startup."""
    return _allow_clients(method, anyone=True)


def allow_services[F: Callable[..., Any]](method: F) -> F:
    """Allow the services that list this one in their `peers`, in `dockyard.toml`, to call a gRPC method.

    They call it on the internal port, through `Service.grpc_client`, which sends their credential.
    """
    return _extend_rule(method, callers=True)


def allow_peers[F: Callable[..., Any]](method: F) -> F:
    """Allow the services whose address this one has, such as a coordinator's participants, to call a gRPC method."""
    return _extend_rule(method, peers=True)


def allow_readers[F: Callable[..., Any]](names: Collection[str]) -> Callable[[F], F]:
    """Allow the readers of a history to call a gRPC method. They are in neither `CALLERS` nor `PEERS`."""
    return lambda method: _extend_rule(method, readers=frozenset(names))


def read_rules(service_name: str, servicer: object) -> Mapping[str, AccessRule]:
    """Return the rule of each of a gRPC service's methods, by the name `package.Service/Method`."""
    methods = descriptor_pool.Default().FindServiceByName(service_name).methods
    return {
        f"{service_name}/{method.name}": _get_rule(getattr(servicer, method.name))
        for method in methods
    }


def check_rules(rules: Mapping[str, AccessRule]) -> None:
    """Raise `StartupError` if a method has no access rule, or streams without a token."""
    methods = [name for name, rule in rules.items() if rule == AccessRule()]
    if methods:
        raise StartupError(
            f"there is no access rule for {', '.join(methods)}:"
            " add the decorator `@allow_users(...)`, `@allow_services` or `@allow_anyone` from dockyard.auth"
        )

    methods = [name for name, rule in rules.items() if rule.anyone and _is_streaming(name)]
    if methods:
        raise StartupError(
            f"an anonymous client could exhaust the memory through the streams of {', '.join(methods)}:"
            " replace `@allow_anyone` with `@allow_users()`, or use a unary method"
        )


def _is_streaming(name: str) -> bool:
    method = descriptor_pool.Default().FindMethodByName(name.replace("/", "."))
    return bool(method.client_streaming or method.server_streaming)


def _get_rule(method: object) -> AccessRule:
    return getattr(method, _RULE_ATTRIBUTE, AccessRule())


def _allow_clients[F: Callable[..., Any]](method: F, **changes: Any) -> F:
    if _get_rule(method).allows_clients:
        raise TypeError(
            f"{method.__name__} already has `@allow_users` or `@allow_anyone`: use only one of them, once"
        )
    return _extend_rule(method, **changes)


def _extend_rule[F: Callable[..., Any]](method: F, **changes: Any) -> F:
    setattr(method, _RULE_ATTRIBUTE, replace(_get_rule(method), **changes))
    return method
