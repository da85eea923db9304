"""The authorisation matrix: every operation of the running services, called with every kind of credential."""

import base64
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

import pytest

from dockyard.auth import DevelopmentIssuer
from dockyard_cli.local.platform import LocalPlatform
from shop.service_names import SERVICE_NAMES
from tests.framework.with_shop.end_to_end.access.listeners import discover_methods, discover_routes
from tests.framework.with_shop.end_to_end.access.rules import RULES, Rule
from tests.support.platform_client import PlatformClient, psp_headers
from tests.support.trace_collector import LocalTraceCollector

pytestmark = pytest.mark.xdist_group("access")

# The matrix erases its users, so other tests do not use them.
OWNER, STRANGER, STAFF_MEMBER = "owen", "stan", "gwen"
SCOPES = sorted(
    {"staff", *(rule.scope for rules in RULES.values() for rule in rules.values())} - {""}
)
ALL_SCOPES = ("staff", "operator")


@dataclass(frozen=True)
class Credential:
    """The headers of one kind of caller, and what a service should learn from them."""

    headers: Mapping[str, str] = field(default_factory=dict)
    subject: str = ""
    scope: str = ""
    service: str = ""
    is_api_key: bool = False


def bearer(token: str) -> dict[str, str]:
    return {"authorization": f"Bearer {token}"}


def list_credentials(platform: LocalPlatform, callee: str) -> Iterator[tuple[str, Credential]]:
    issue = platform.issuer.issue
    unsigned_header = (
        base64.urlsafe_b64encode(b'{"alg":"none","typ":"at+jwt"}').decode().rstrip("=")
    )
    header, payload, _ = issue(OWNER, ALL_SCOPES).split(".")
    other_token = DevelopmentIssuer().issue(OWNER, ALL_SCOPES)
    yield "no token", Credential()
    yield "expired", Credential(bearer(issue(OWNER, ALL_SCOPES, lifetime_seconds=-3600)))
    yield "wrong audience", Credential(bearer(issue(OWNER, ALL_SCOPES, claims={"aud": "other"})))
    yield "alg none", Credential(bearer(f"{unsigned_header}.{payload}."))
    yield "another key", Credential(bearer(other_token))
    yield (
        "another key with our key id",
        Credential(bearer(f"{header}.{payload}.{other_token.split('.')[2]}")),
    )
    yield "API key", Credential(psp_headers(platform), is_api_key=True)
    for subject in (OWNER, STRANGER, "order"):
        yield f"customer {subject}", Credential(bearer(issue(subject)), subject)
    for scope in SCOPES:
        yield (
            f"scope {scope}",
            Credential(bearer(issue(STAFF_MEMBER, [scope])), STAFF_MEMBER, scope),
        )
    for participant in (*platform.services["order"].peers, "reports"):
        # Each side of a pair takes the shared secret for the other side's. No third service knows it.
        service = {"order": participant, participant: "order"}.get(callee, "")
        yield (
            f"secret of {participant}",
            Credential(dict(platform.peer_metadata("order", participant)), service=service),
        )


def expected_refusal(rule: Rule, credential: Credential, listener: str) -> int | None:
    """Return the status with which a call must be refused, or None if it is allowed."""
    if rule.kind == "anyone":
        return None
    if rule.kind in {"link", "signature"}:  # No credential replaces these.
        return 404 if rule.kind == "link" else 401
    if rule.kind == "api key":
        return None if credential.is_api_key else 401
    if listener == "internal gRPC":
        return (
            401 if not credential.service else None if credential.service in rule.services else 403
        )
    if not credential.subject:
        return 401
    if not rule.scope or credential.scope in {rule.scope, rule.scope.partition(":")[0]}:
        return None
    return 403 if rule.kind == "user" else None if credential.subject == OWNER else 404


@pytest.fixture(scope="module")
def ids(shop: PlatformClient) -> dict[str, str]:
    order_id = shop.place(customer=OWNER).json()["order_id"]
    erasure_id = shop.post("order", "/v1/erasures", {"customer_id": OWNER}).json()["erasure_id"]
    names = {"account_id": OWNER, "sku": "lamp", "topic": "orders"}
    return {"order_id": order_id, "erasure_id": erasure_id, **names}


def test_every_listener_has_rules(platform: LocalPlatform) -> None:
    listeners = {
        label for service in platform.services.values() for label in service.ports.values()
    }

    assert listeners == {" ".join(key) for key in RULES}


@pytest.mark.parametrize(("service", "listener"), RULES)
def test_every_operation_allows_exactly_its_callers(
    platform: LocalPlatform, ids: Mapping[str, str], service: str, listener: str
) -> None:
    ports = {label: port for port, label in platform.services[service].ports.items()}
    discover = discover_routes if listener.endswith("HTTP") else discover_methods
    rules, credentials, wrong_cells = (
        RULES[service, listener],
        dict(list_credentials(platform, service)),
        [],
    )

    with discover(ports[f"{service} {listener}"], ids) as operations:
        assert operations.keys() == rules.keys(), (
            "add each new operation to tests/framework/with_shop/end_to_end/access/rules.py"
        )
        operations.pop(
            "grpc.health.v1.Health/List", None
        )  # grpcio declares it, but does not implement it.
        for operation, send in operations.items():
            rule = rules[operation]
            # Most requests name a missing resource or have no body. Only those for an owner's resource must succeed.
            allowed = {200, 201, 202} | (
                set() if rule.kind in {"owner", "anyone"} else {204, 400, 404, 409, 422, 429}
            )
            for name, credential in credentials.items():
                refusal, status = (
                    expected_refusal(rule, credential, listener),
                    send(credential.headers),
                )
                if status not in ({refusal} if refusal else allowed):
                    wrong_cells.append(
                        f"{operation} as {name}: {status} instead of {refusal or 'allowed'}"
                    )

    assert wrong_cells == []


def test_no_credential_appears_in_logs_or_traces(
    platform: LocalPlatform, shop: PlatformClient, collector: LocalTraceCollector
) -> None:
    """This runs last, so it also covers the matrix and the attacks."""
    shop.place(customer="eve").raise_for_status()
    shop.get("order", "/v1/orders", authorization="Bearer eyJunreadable")
    for name in ("order", *(name for name in SERVICE_NAMES if name != "order")):
        platform.stop(name)  # A service exports its remaining spans at shutdown.
    texts = [log.read_text(errors="replace") for log in platform.home.logs.iterdir()]
    spans = str([*collector.requests.search(b"")])
    peer_secrets = [
        secret
        for secrets in platform.state.persistent.peer_secrets.values()
        for secret in secrets.values()
    ]

    assert "invalid-token" in spans
    # In base64, a token's header and payload begin with `{"typ`, `{"alg` or `{"iss`.
    for secret in (
        "eyJ0eXA",
        "eyJhbGc",
        "eyJpc3M",
        "eyJunreadable",
        *peer_secrets,
        *psp_headers(platform).values(),
    ):
        assert not any(secret in text for text in (*texts, spans))
