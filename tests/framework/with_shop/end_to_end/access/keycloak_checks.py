"""Tests the shop against a real Keycloak that is configured as docs/operate/authentication.md describes.

Keycloak needs Java and Maven, and takes a minute to start, so the stage `keycloak` runs this file.
"""

import base64
import hashlib
import html
import json
import re
import secrets
import shutil
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from threading import Event

import httpx
import pytest

from dockyard.auth.issuer_keys import COOLDOWN_SECONDS
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.polling import pause
from dockyard_cli.local.ports import free_port
from shop.service_names import SERVICE_NAMES
from tests.repository.deploy.external_tools import cache_directory, run_process
from tests.support.platform_client import PlatformClient
from tests.support.platform_factory import PlatformFactory
from tests.support.waiting import eventually

VERSION, SHA256 = "26.7.3", "77657f30b7e90d70f727712ce1c967f430fd6a5e9f458d32d8c6df0635345f47"
REALM_FILE = Path(__file__).parents[5] / "deploy" / "keycloak" / "realm.json"
USERS = {"ada": [], "grace": ["staff", "operator:read"], "root": ["staff", "operator"]}
PASSWORD = secrets.token_urlsafe()


def install(directory: Path) -> Path:
    archive = cache_directory("keycloak") / f"keycloak-quarkus-dist-{VERSION}.tar.gz"
    if not archive.exists():
        artifact = f"-Dartifact=org.keycloak:keycloak-quarkus-dist:{VERSION}:tar.gz"
        subprocess.run(
            ["mvn", "-q", "-B", "dependency:copy", artifact, "-DoutputDirectory=."],
            cwd=archive.parent,
            check=True,
        )
    assert hashlib.sha256(archive.read_bytes()).hexdigest() == SHA256, (
        f"delete {archive} and try again"
    )
    with tarfile.open(archive) as files:
        files.extractall(directory, filter="data")
    return directory / f"keycloak-{VERSION}"


class Keycloak:
    """A Keycloak server with the documented realm, plus users, whose passwords its clients may use."""

    def __init__(self, home: Path) -> None:
        self.running = ExitStack()
        self._home, self._port = home, free_port()
        self._http = httpx.Client(
            base_url=f"http://127.0.0.1:{self._port}", timeout=60, trust_env=False
        )
        self.issuer = f"http://127.0.0.1:{self._port}/realms/shop"

    def start(self) -> None:
        realm = json.loads(REALM_FILE.read_text())
        for client in realm["clients"]:
            client["directAccessGrantsEnabled"] = True
        credentials = [{"type": "password", "value": PASSWORD}]
        realm["users"] = [
            {"username": name, "email": f"{name}@example.com", "firstName": name, "lastName": name}
            | {"enabled": True, "credentials": credentials, "realmRoles": roles}
            for name, roles in USERS.items()
        ]
        (self._home / "data" / "import").mkdir(parents=True)
        (self._home / "data" / "import" / "shop-realm.json").write_text(json.dumps(realm))
        command = [
            str(self._home / "bin" / "kc.sh"),
            "start-dev",
            "--import-realm",
            "--http-host=127.0.0.1",
        ]
        environ = {"KC_BOOTSTRAP_ADMIN_USERNAME": "admin", "KC_BOOTSTRAP_ADMIN_PASSWORD": PASSWORD}
        self.running.enter_context(self._http)
        self.running.enter_context(
            run_process(
                [*command, f"--http-port={self._port}"],
                self._home / "log",
                self._is_ready,
                environ,
                600,
            )
        )

    def _is_ready(self) -> bool:
        with suppress(httpx.TransportError):
            return self._http.get("/realms/shop").is_success
        return False

    def sign_in(
        self, user: str, client: str = "storefront", realm: str = "shop", kind: str = "access"
    ) -> dict[str, str]:
        tokens = self.request_tokens(user, client, "openid", realm).raise_for_status().json()
        return {"authorization": f"Bearer {tokens[f'{kind}_token']}"}

    def request_tokens(
        self, user: str, client: str, scope: str, realm: str = "shop"
    ) -> httpx.Response:
        form = {
            "grant_type": "password",
            "client_id": client,
            "username": user,
            "password": PASSWORD,
            "scope": scope,
        }
        return self._http.post(f"/realms/{realm}/protocol/openid-connect/token", data=form)

    def open_all_clients(self) -> list[str]:
        """Let every public client, including Keycloak's own, use passwords, and return their ids."""
        path, admin = "/admin/realms/shop/clients", self.sign_in("admin", "admin-cli", "master")
        clients = [
            client
            for client in self._http.get(path, headers=admin).json()
            if client["publicClient"]
        ]
        for client in clients:
            opened = client | {"directAccessGrantsEnabled": True}
            self._http.put(f"{path}/{client['id']}", json=opened, headers=admin).raise_for_status()
        return [client["clientId"] for client in clients]

    def rotate_key(self) -> None:
        """Publish a new key, and sign with it from one cooldown later."""
        path, admin = "/admin/realms/shop/components", self.sign_in("admin", "admin-cli", "master")
        config = {"priority": ["200"], "active": ["false"]}
        key = {
            "name": "next",
            "providerId": "rsa-generated",
            "providerType": "org.keycloak.keys.KeyProvider",
        }
        url = (
            self._http.post(path, json=key | {"config": config}, headers=admin)
            .raise_for_status()
            .headers["Location"]
        )
        pause(COOLDOWN_SECONDS)
        stored = self._http.get(url, headers=admin).json()
        stored["config"]["active"] = ["true"]
        self._http.put(url, json=stored, headers=admin).raise_for_status()


@pytest.fixture
def keycloak(tmp_path: Path) -> Iterator[Keycloak]:
    if not (shutil.which("java") and shutil.which("mvn")):
        pytest.skip("Java is not installed: Keycloak needs Java 25 and Maven")
    keycloak = Keycloak(install(tmp_path))
    with keycloak.running:
        keycloak.start()
        yield keycloak


@pytest.fixture
def shop(start_platform: PlatformFactory, keycloak: Keycloak) -> Iterator[PlatformClient]:
    options = PlatformOptions().with_settings("storefront", allowed_hosts="shop.example,127.0.0.1")
    for name in SERVICE_NAMES:
        options = options.with_settings(
            name,
            auth_issuer=keycloak.issuer,
            auth_token_types="JWT",
            auth_scope_claim="realm_access.roles",
        )
    with start_platform(options) as platform:
        shop = PlatformClient(platform)
        yield shop
        shop.close()


def read_scopes(tokens: httpx.Response) -> set[str]:
    """Return the shop's scopes that an access token has, in the documented claim or in the default one."""
    claims = json.loads(
        base64.urlsafe_b64decode(
            tokens.raise_for_status().json()["access_token"].split(".")[1] + "=="
        )
    )
    if "dockyard" not in claims.get("aud", ()):
        return set()
    names = [*claims.get("realm_access", {}).get("roles", ()), *claims["scope"].split()]
    return {name for name in names if name.startswith(("staff", "operator"))}


def test_a_client_gets_only_the_scopes_of_its_purpose_and_a_customer_gets_none(
    keycloak: Keycloak,
) -> None:
    clients, optional = keycloak.open_all_clients(), "openid roles microprofile-jwt"
    assert {"storefront", "admin-cli", "account-console"} < {*clients}

    def list_grants(user: str) -> dict[str, set[str]]:
        grants = {
            client: read_scopes(keycloak.request_tokens(user, client, optional))
            for client in clients
        }
        return {client: scopes for client, scopes in grants.items() if scopes}

    assert list_grants("ada") == {}
    assert list_grants("root") == {
        "back-office": {"staff", "staff:dispatch", "staff:reports"},
        "storefront-staff": {"staff:dispatch", "staff:reports"},
        "console": {"operator"},
    }
    for client in clients:
        assert (
            keycloak.request_tokens("ada", client, "openid operator").json()["error"]
            == "invalid_scope"
        )
    registration = httpx.post(
        f"{keycloak.issuer}/clients-registrations/default", json={"clientId": "own"}, timeout=60
    )
    assert registration.status_code == 403


def test_keycloak_tokens_work_through_a_key_rotation_and_an_outage(
    shop: PlatformClient, keycloak: Keycloak, monkeypatch: pytest.MonkeyPatch
) -> None:
    def list_orders(headers: dict[str, str]) -> int:
        return shop.get("order", "/v1/orders", **headers).status_code

    development = {"authorization": f"Bearer {shop.platform.issuer.issue('ada')}"}
    ada, grace = keycloak.sign_in("ada"), keycloak.sign_in("grace", "back-office")
    monkeypatch.setenv("DOCKYARD_TOKEN", grace["authorization"].removeprefix("Bearer "))
    shop.open()
    order = shop.post("order", "/v1/orders", shop.body(), prefer="wait=30", **ada).json()
    assert order["status"] == "confirmed"
    assert (
        shop.get("payment", f"/v1/accounts/{order['customer_id']}", **ada).json()["charged"]
        == order["total"]
    )
    assert [shop.get("inventory", "/v1/products", **who).status_code for who in (ada, grace)] == [
        403,
        200,
    ]
    other_client, id_token = (
        keycloak.sign_in("ada", "admin-cli"),
        keycloak.sign_in("ada", kind="id"),
    )
    refresh_token = keycloak.sign_in("ada", kind="refresh")
    assert [list_orders(who) for who in (development, other_client, id_token, refresh_token)] == [
        401
    ] * 4

    is_rotated = Event()

    def keep_calling() -> set[int]:
        statuses = set()
        while not is_rotated.is_set():
            statuses |= {list_orders(keycloak.sign_in("ada")), list_orders(ada)}
        return statuses | {list_orders(keycloak.sign_in("ada"))}

    with ThreadPoolExecutor() as threads:
        clients = [threads.submit(keep_calling) for _ in range(4)]
        try:
            keycloak.rotate_key()
        finally:
            is_rotated.set()
    assert [client.result() for client in clients] == [{200}] * 4
    rotated = keycloak.sign_in("ada")
    assert rotated["authorization"].partition(".")[0] != ada["authorization"].partition(".")[0], (
        "the key id is the same"
    )

    keycloak.running.close()
    assert [list_orders(ada), list_orders(rotated)] == [200, 200]


class Browser:
    """A browser, and the proxy that ends TLS for one host. httpx would not send secure cookies over HTTP."""

    def __init__(self, host: str, port: int) -> None:
        self._host, self._port = host, port
        self._cookies: dict[str, str] = {}

    def visit(self, url: str, form: dict[str, str] | None = None) -> httpx.Response:
        url = f"https://{self._host}{url}" if url.startswith("/") else url
        cookies = "; ".join(f"{name}={value}" for name, value in self._cookies.items())
        headers = {"Cookie": cookies, "Sec-Fetch-Site": "same-origin"}
        if url.startswith(f"https://{self._host}/"):
            url = url.replace(f"https://{self._host}", f"http://127.0.0.1:{self._port}", 1)
            headers["Host"] = self._host

        method = "GET" if form is None else "POST"
        response = httpx.request(method, url, data=form, headers=headers, timeout=60)
        self._cookies.update(response.cookies)
        return self.visit(response.headers["Location"]) if response.is_redirect else response

    def sign_in(self, url: str, user: str) -> httpx.Response:
        """Open a page that leads to Keycloak's form, submit that, and return the page."""
        pattern = r'<form id="kc-form-login".*? action="([^"]+)"'
        (action,) = re.findall(pattern, self.visit(url).text, re.DOTALL)
        return self.visit(html.unescape(action), {"username": user, "password": PASSWORD})


def test_a_customer_and_staff_sign_in_to_the_storefront_at_keycloak(
    shop: PlatformClient, keycloak: Keycloak, monkeypatch: pytest.MonkeyPatch
) -> None:
    staff_token = keycloak.sign_in("grace", "back-office")["authorization"]
    monkeypatch.setenv("DOCKYARD_TOKEN", staff_token.removeprefix("Bearer "))
    shop.open()
    port = shop.platform.services["storefront"].http_port
    body = shop.body()

    ada = Browser("shop.example", port)
    assert "Your cart is empty" in ada.sign_in("/cart", "ada").text
    cart = ada.visit(f"/cart/{body['lines'][0]['sku']}/add", {})
    (path,) = re.findall(r'href="(/checkout/[^"]+)"', cart.text)
    (version,) = re.findall(r'name="version" value="([^"]+)"', ada.visit(path).text)
    form = {"version": html.unescape(version), "card_token": "tok_ok", **body["ship_to"]}
    order_path = ada.visit(path, form).url.path

    def is_confirmed() -> None:
        assert "Your order is confirmed" in ada.visit(order_path).text

    eventually(is_confirmed)
    assert ada.visit("/staff/").status_code == 403
    assert "/logout?client_id=storefront" in ada.visit("/sign-out", {}).headers["Refresh"]

    grace = Browser("shop.example", port)
    staff_page = grace.sign_in("/staff/", "grace").text
    assert "Shipments to dispatch" in staff_page and "cannot be shown" not in staff_page
    assert grace.visit(order_path).status_code == 404, "a customer's token has no staff roles"


def test_an_operator_signs_in_to_the_console_at_keycloak(
    shop: PlatformClient, keycloak: Keycloak, tmp_path: Path
) -> None:
    port = free_port()
    settings = {
        "PORT": str(port),
        "URL": "https://ops.example/console",
        "ADMIN_URLS": json.dumps({name: [url] for name, url in shop.platform.admin_urls.items()}),
        "CLIENT_ID": "console",
        "AUTH_ISSUER": keycloak.issuer,
        "AUTH_TOKEN_TYPES": "JWT",
        "AUTH_SCOPE_CLAIM": "realm_access.roles",
    }
    environ = {f"DOCKYARD_CONSOLE_{name}": value for name, value in settings.items()}
    browser = Browser("ops.example", port)

    def is_ready() -> bool:
        with suppress(httpx.TransportError):
            return browser.visit("/console/readyz").is_success
        return False

    command = [sys.executable, "-m", "dockyard_cli", "console", "serve"]
    with run_process(command, tmp_path / "console.log", is_ready, environ, 120):
        page = browser.sign_in("/console/repair", "grace")

    assert "No transaction is parked" in page.text and "Your access is read-only" in page.text
