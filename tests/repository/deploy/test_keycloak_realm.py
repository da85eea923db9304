"""Tests of the example Keycloak realm that need no server.

tests/framework/with_shop/end_to_end/access/keycloak_checks.py starts one.
"""

import json
from pathlib import Path
from types import ModuleType

import pytest

from dockyard.auth import identity
from shop import scopes

REALM = json.loads((Path(__file__).parents[3] / "deploy/keycloak/realm.json").read_text())


@pytest.mark.parametrize(
    ("client", "module", "prefix"),
    [("back-office", scopes, "staff"), ("console", identity, "operator")],
)
def test_every_scope_is_a_role_that_its_client_can_get(
    client: str, module: ModuleType, prefix: str
) -> None:
    declared = {
        value
        for name, value in vars(module).items()
        if name.isupper() and str(value).startswith(prefix)
    }
    (mapped,) = (
        mapping["roles"] for mapping in REALM["scopeMappings"] if mapping["client"] == client
    )
    assert declared == set(mapped)
    assert declared <= {role["name"] for role in REALM["roles"]["realm"]}
