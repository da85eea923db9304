"""Generation of the secrets with which services identify themselves to their gRPC peers when mTLS is off."""

import secrets
from collections.abc import Mapping, Sequence

from dockyard_cli.system import System


def complete_peer_secrets(
    system: System, existing: Mapping[str, Mapping[str, str]], extra_callers: Sequence[str] = ()
) -> dict[str, dict[str, str]]:
    """Return the setting `peer_secrets` of each service, with a secret for every pair of gRPC peers.

    Existing entries are kept. If only one service of a pair has an entry, the other gets a copy. Each of
    `extra_callers` gets a secret with every service.
    """
    result = {name: dict(existing.get(name, {})) for name in (*system.services, *extra_callers)}
    calls = {name: service.peers for name, service in system.services.items()}
    for name, peers in (calls | dict.fromkeys(extra_callers, tuple(system.services))).items():
        for peer in peers:
            secret = result[name].get(peer) or result[peer].get(name) or secrets.token_urlsafe(32)
            result[name].setdefault(peer, secret)
            result[peer].setdefault(name, secret)
    return result
