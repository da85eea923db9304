"""The Redis user of each service, whose access rules follow from the topics that it declares. See ADR 7."""

import hashlib
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import parse_qsl, quote, urlencode, urlsplit

import dockyard

# Redis's client would take a third of the import time of `dockyard up`.
lazy from dockyard.messaging import redis_streams as keys
lazy from dockyard.resilience.rate_limiter import KEY_PREFIX

CONNECTION_COMMANDS = "+ping +select +client|setname"
RATE_LIMIT_COMMANDS = "+evalsha +script|load +time +get +set"
MESSAGING_COMMANDS = (
    "+info +eval +eval_ro +multi +exec +type +del +getrange +hget +hgetall +hset"
    " +xadd +xinfo|stream +xrange +xread +xtrim"
)
# On a sentinel, a service can only look up the primary.
SENTINEL_RULES = "+ping +sentinel|masters"


@dataclass(frozen=True, slots=True)
class RedisUser:
    """The name and password with which one service logs in to Redis and to its sentinels."""

    name: str
    password: str = field(repr=False)

    def definition(self, rules: str) -> str:
        """Return the arguments of `ACL SETUSER` that allow only `rules`. They contain the password's hash."""
        password_hash = hashlib.sha256(self.password.encode()).hexdigest()
        return f"{self.name} reset on #{password_hash} resetchannels {rules}"

    def log_in(self, url: str) -> str:
        """Return a Redis URL with all of its credentials replaced by this user's."""
        parts = urlsplit(url)
        options = {
            key: value
            for key, value in parse_qsl(parts.query)
            if not key.endswith(("username", "password"))
        }
        if parts.scheme.endswith("+sentinel"):
            options |= {"sentinel_username": self.name, "sentinel_password": self.password}

        host = parts.netloc.rpartition("@")[2]
        netloc = f"{quote(self.name)}:{quote(self.password, safe='')}@{host}"
        return parts._replace(netloc=netloc, query=urlencode(options)).geturl()


def user_name(namespace: str, service: str) -> str:
    """Return the name of a service's user. It has the namespace, because installations may share a server."""
    return f"{namespace}-{service}"


def service_rules(namespace: str, service: dockyard.Service[Any]) -> str:
    """Return the ACL rules with which a service writes only its own keys, and reads only what its topics need."""
    rules = [
        CONNECTION_COMMANDS,
        RATE_LIMIT_COMMANDS,
        f"~{KEY_PREFIX.format(namespace, service.name)}:*",
    ]
    if service.registry.published_topics or service.registry.subscribed_events:
        rules += [MESSAGING_COMMANDS, *_messaging_keys(namespace, service)]
    return " ".join(rules)


def namespace_rules(namespace: str) -> str:
    """Return the ACL rules for a service whose topics are unknown: the same commands, on every key of the namespace."""
    return f"{CONNECTION_COMMANDS} {RATE_LIMIT_COMMANDS} {MESSAGING_COMMANDS} ~{namespace}:*"


def _messaging_keys(namespace: str, service: dockyard.Service[Any]) -> Iterator[str]:
    """Yield the key patterns of a service's topics. `~` allows reading and writing, and `%R~` only reading."""
    stream_prefixes = keys.STREAM_PREFIX.format(namespace), keys.METADATA_PREFIX.format(namespace)
    group_prefix = keys.GROUP_PREFIX.format(namespace)
    name = service.name

    published = [topic.name for topic in service.registry.published_topics]
    for topic_name in (keys.PROBE_TOPIC, *published):
        yield from (f"~{prefix}{topic_name}:{name}:*" for prefix in stream_prefixes)
        yield f"%R~{group_prefix}*:{topic_name}:{name}:*"
    yield f"~{group_prefix}{name}-{keys.PROBE_TOPIC}:*"

    for topic in service.registry.subscribed_events:
        yield from (f"%R~{prefix}{topic.name}:*" for prefix in stream_prefixes)
        yield f"~{group_prefix}{topic.consumer_group(name)}:*"
