"""Tests of generating a deployment's secrets, and of creating the databases and roles that use them."""

import asyncio
import json
import stat
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from threading import Barrier
from urllib.parse import quote, urlsplit

import asyncpg
import pytest

from dockyard.clock import SystemClock
from dockyard.db.postgres import connect_as_reader
from dockyard.db.schema import migrate
from dockyard_cli.deployment_secrets import SecretsDirectory
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.local.database_provisioning import provision_databases
from dockyard_cli.local.preflight import check_redis
from dockyard_cli.remote_deployment import RemoteDeployment, audit_database_urls
from shop_cli.audit.report import audit_databases
from tests.support.cli_processes import error_message, run_cli, run_json
from tests.support.shop_system import SERVICES, SHOP, migrations_of
from tests.support.temp_databases import RUN_ID, TempDatabaseManager
from tests.support.tokens import ISSUER

# Contains URL delimiters, quotes and an SQL injection attempt.
PASSWORD = "it's \"100 %\" safe'; DROP ROLE postgres; --/@:"

NAME_PREFIX = f"deployed_{RUN_ID}_"
SERVERS = ("postgres:5432", "redis:6379")
# The privileges that the current role has on at least one table.
PRIVILEGES_SQL = """
    SELECT DISTINCT privilege
      FROM pg_tables, unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE', 'TRUNCATE', 'TRIGGER']) AS privilege
     WHERE schemaname IN ('public', 'dockyard') AND has_table_privilege(schemaname || '.' || tablename, privilege)
"""


@pytest.fixture
def directory(tmp_path: Path, administrator: TempDatabaseManager) -> Iterator[Path]:
    """Provide generated deployment secrets in a directory, for uniquely named databases on the test PostgreSQL."""
    directory = tmp_path / "secrets"
    address = urlsplit(administrator.url).netloc.rpartition("@")[2]
    SecretsDirectory(directory, SHOP).generate(address, "127.0.0.1:1")
    rewrite(directory / "postgres" / "admin_url", administrator.url)
    for path in (*directory.glob("*/database*_url"), directory / "tools" / "target.json"):
        rewrite(
            path,
            path.read_text()
            .replace(f"{SHOP.name}_", NAME_PREFIX)
            .replace("dockyard_", NAME_PREFIX),
        )
    owners = [url.read_text() for url in directory.glob("*/database_url")]
    yield directory
    administrator.run_sync(
        administrator.drop_with_roles([*owners, *target_database_urls(directory).values()])
    )


def target_database_urls(directory: Path) -> Mapping[str, str]:
    """Return the read-only database URLs from `target.json`, the file that tells the CLI how to reach a deployment."""
    return RemoteDeployment.from_file(directory / "tools" / "target.json").database_urls


def rewrite(path: Path, text: str) -> None:
    path.chmod(0o600)
    path.write_text(text)


def test_secrets_are_generated_once_in_a_private_directory(tmp_path: Path) -> None:
    secrets, servers = SecretsDirectory(tmp_path / "secrets", SHOP), SERVERS
    created = secrets.generate(*servers)
    before = {path: path.read_text() for path in created}
    assert stat.S_IMODE((tmp_path / "secrets").stat().st_mode) == 0o700

    assert secrets.generate(*servers) == []
    assert {path: path.read_text() for path in created} == before


def read_peer_secrets(directory: Path) -> dict[str, dict[str, str]]:
    return {
        path.parent.name: json.loads(path.read_text()) for path in directory.glob("*/peer_secrets")
    }


def test_added_service_gets_a_peer_secret_and_the_others_are_kept(tmp_path: Path) -> None:
    SecretsDirectory(tmp_path, SHOP).generate(*SERVERS)
    before = read_peer_secrets(tmp_path)
    assert before["payment"] == {"order": before["order"]["payment"]}
    returns = replace(SHOP.services["order"], name="returns", peers=("payment",))

    SecretsDirectory(
        tmp_path, replace(SHOP, services={**SHOP.services, "returns": returns})
    ).generate(*SERVERS)

    after = read_peer_secrets(tmp_path)
    secret = after["returns"]["payment"]
    assert after == {
        **before,
        "payment": {**before["payment"], "returns": secret},
        "returns": {"payment": secret},
    }
    assert secret not in before["order"].values()


def test_deleted_peer_secrets_are_restored_from_the_peers(tmp_path: Path) -> None:
    SecretsDirectory(tmp_path, SHOP).generate(*SERVERS)
    before = read_peer_secrets(tmp_path)
    for name in ("order", "payment"):
        (tmp_path / name / "peer_secrets").unlink()
        assert SecretsDirectory(tmp_path, SHOP).generate(*SERVERS) == [
            tmp_path / name / "peer_secrets"
        ]
        assert read_peer_secrets(tmp_path) == before


def test_development_key_is_created_only_on_request_and_only_the_cli_can_sign(
    tmp_path: Path,
) -> None:
    target = tmp_path / "tools" / "target.json"
    run_json("secrets", "create", str(tmp_path))
    urls = target_database_urls(tmp_path)
    assert [*tmp_path.glob("*/auth_development_key")] == []
    assert "set DOCKYARD_TOKEN" in error_message(
        run_cli("token", "ada", "--target", str(target)), 3
    )

    run_json("secrets", "create", str(tmp_path), "--development-key")

    issuer = RemoteDeployment.from_file(target).issuer
    for service in SERVICES:
        assert (tmp_path / service.name / "auth_development_key").read_text() == issuer.public_key
    key_line = issuer.private_key.splitlines()[1]
    assert [path for path in tmp_path.glob("*/*") if key_line in path.read_text()] == [target]
    assert target_database_urls(tmp_path) == urls
    assert run_json("secrets", "create", str(tmp_path), "--development-key")["created"] == []


def test_each_deployment_has_its_own_redis_namespace(tmp_path: Path) -> None:
    for name in ("staging", "production"):
        SecretsDirectory(tmp_path / name, SHOP).generate(*SERVERS)
        assert len({path.read_text() for path in tmp_path.glob(f"{name}/*/redis_namespace")}) == 1
    assert len({path.read_text() for path in tmp_path.glob("*/*/redis_namespace")}) == 2


def test_world_readable_directory_is_restricted(tmp_path: Path) -> None:
    (tmp_path / "secrets" / "tools").mkdir(parents=True)
    (tmp_path / "secrets").chmod(0o755)
    SecretsDirectory(tmp_path / "secrets", SHOP).generate(*SERVERS)
    assert stat.S_IMODE((tmp_path / "secrets").stat().st_mode) == 0o700


def test_directory_with_unrelated_files_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "notes.txt").touch()
    tmp_path.chmod(0o755)
    with pytest.raises(HostEnvironmentError, match=r"also contains notes\.txt"):
        SecretsDirectory(tmp_path, SHOP).generate(*SERVERS)
    assert stat.S_IMODE(tmp_path.stat().st_mode) == 0o755
    assert [path.name for path in tmp_path.iterdir()] == ["notes.txt"]


@pytest.mark.parametrize(
    ("server", "address"),
    [
        *(
            ("--postgres", address)
            for address in ("postgresql://me:hunter2@db:5432/postgres", "db", "d\nb:5432")
        ),
        *(("--redis", address) for address in ("db:0", "db:5432/x")),
    ],
)
def test_server_address_must_be_host_and_port(tmp_path: Path, server: str, address: str) -> None:
    message = error_message(
        run_cli("secrets", "create", str(tmp_path / "secrets"), server, address, "--json"), 2
    )
    assert "HOST:PORT" in message and "hunter2" not in message
    assert not (tmp_path / "secrets").exists()


def test_concurrent_generation_gives_consistent_secrets(tmp_path: Path) -> None:
    barrier = Barrier(8)

    def make(_: int) -> list[Path]:
        barrier.wait()
        return SecretsDirectory(tmp_path, SHOP).generate(*SERVERS)

    with ThreadPoolExecutor(8) as pool:
        created = [path for paths in pool.map(make, range(8)) for path in paths]
    assert len(created) == len(set(created))
    owners = {
        path.parent.name: urlsplit(path.read_text()).path
        for path in tmp_path.glob("*/database_url")
    }
    assert {
        name: urlsplit(url).path for name, url in target_database_urls(tmp_path).items()
    } == owners
    for path in tmp_path.glob("*/redis_url"):
        assert (
            urlsplit(path.read_text()).username
            == f"{path.with_name('redis_namespace').read_text()}-{path.parent.name}"
        )


@pytest.mark.parametrize(
    "name",
    ["redis/redis.conf", "order/database_url", "payment/card_private_keys", "order/peer_secrets"],
)
@pytest.mark.parametrize("content", [b"", b"\xff"])
def test_empty_or_binary_secret_file_is_reported(tmp_path: Path, name: str, content: bytes) -> None:
    secrets, servers = SecretsDirectory(tmp_path, SHOP), SERVERS
    secrets.generate(*servers)
    (tmp_path / name).chmod(0o600)
    (tmp_path / name).write_bytes(content)
    with pytest.raises(HostEnvironmentError, match=f"{name} is (empty|not UTF-8 text)"):
        secrets.generate(*servers)


def test_service_missing_from_the_target_is_reported(tmp_path: Path) -> None:
    (tmp_path / "target.json").write_text(
        '{"services": {}, "database_urls": {"order": "postgresql://"}}'
    )
    target = RemoteDeployment.from_file(tmp_path / "target.json")
    with pytest.raises(HostEnvironmentError, match="address for order"):
        target.urls["order"]
    with pytest.raises(HostEnvironmentError, match="has no database URL for"):
        audit_database_urls(target)


def write_target(path: Path, host: str) -> None:
    """Write a target file that has invalid database URLs, and only the order service, without its admin URL."""
    services = {"order": {"host": host, "http_port": 1, "grpc_port": 1}}
    urls = {service.name: "postgresql://me:hunter2@db/x?sslmode=perhaps" for service in SERVICES}
    path.write_text(
        json.dumps(
            {"services": services, "database_urls": urls, "development_key": ISSUER.private_key}
        )
    )


PARTIAL_TARGET_ERRORS = {
    "status": "the target file has no admin URL for order",
    "order list": "http://127.0.0.1:1 is not responding",
    "audit": "`sslmode` parameter must be one of",
    "demo": "the target file has no address for shipping",
    "bench": "the target file has no address for shipping",
}


@pytest.mark.sweep_except("loop-status", "newline-order list", "partial-audit")
@pytest.mark.parametrize("command", PARTIAL_TARGET_ERRORS)
@pytest.mark.parametrize("defect", ["loop", "newline", "partial"])
def test_invalid_target_fails_without_a_traceback(
    tmp_path: Path, command: str, defect: str
) -> None:
    path = tmp_path / "target.json"
    if defect == "loop":
        path.symlink_to(path)
        expected = "Too many levels of symbolic links"
    elif defect == "newline":
        write_target(path, "or\nder")
        expected = "`services.order.host`: must be only a host name"
    else:
        write_target(path, "127.0.0.1")
        expected = PARTIAL_TARGET_ERRORS[command]
    result = run_cli(*command.split(), "--target", str(path))
    assert result.returncode in {1, 3}
    assert expected in result.stderr and "Traceback" not in result.stderr, result.stderr


def test_incomplete_key_pair_is_rejected(tmp_path: Path) -> None:
    secrets, servers = SecretsDirectory(tmp_path, SHOP), SERVERS
    secrets.generate(*servers)
    (tmp_path / "order" / "card_public_key").unlink()
    with pytest.raises(HostEnvironmentError, match="which belongs to it, is missing"):
        secrets.generate(*servers)


def test_audit_role_can_read_all_tables_but_not_write(directory: Path) -> None:
    """Also check that a service's password may contain any character."""
    path = directory / "order" / "database_url"
    rewrite(
        path,
        path.read_text().replace(
            f":{urlsplit(path.read_text()).password}@", f":{quote(PASSWORD, safe='')}@"
        ),
    )
    urls = asyncio.run(SecretsDirectory(directory, SHOP).create_databases())
    for name in ("order", "payment"):
        asyncio.run(fetch_rows(urls[name].owner, "CREATE SCHEMA AUTHORIZATION CURRENT_USER"))
    for service in SERVICES:
        found = urls[service.name]
        asyncio.run(migrate(found.service, migrations_of(service.name), owner_url=found.owner))
    report = asyncio.run(audit_databases(target_database_urls(directory), SystemClock(), 0, print))
    assert (report.settled, report.violations) == (True, ())
    for name, url in target_database_urls(directory).items():
        owner = urls[name].owner
        # Create a table as a later migration would.
        assert asyncio.run(fetch_rows(owner, "CREATE TABLE added_later (id int PRIMARY KEY)")) == []
        assert asyncio.run(fetch_rows(url, "SELECT * FROM added_later")) == []
        assert asyncio.run(fetch_rows(url, PRIVILEGES_SQL)) == [("SELECT",)]
        for change in (
            "INSERT INTO added_later VALUES (1)",
            "DELETE FROM dockyard.jobs",
            "CREATE TABLE mine ()",
        ):
            with pytest.raises(asyncpg.InsufficientPrivilegeError):
                asyncio.run(fetch_rows(url, change))
    # Every start of a deployment runs this again, so it must be idempotent.
    asyncio.run(SecretsDirectory(directory, SHOP).create_databases())


async def fetch_rows(url: str, query: str) -> list[tuple[object, ...]]:
    connection = await connect_as_reader(url)
    try:
        return [tuple(row) for row in await connection.fetch(query)]
    finally:
        await connection.close()


@pytest.mark.parametrize("name", ["postgres/admin_url", "order/database_url"])
def test_invalid_url_error_names_its_file(directory: Path, name: str) -> None:
    system = directory.with_name("dockyard.toml")
    system.write_text("[services.order]")
    rewrite(directory / name, (directory / name).read_text() + "?sslmode=perhaps")
    message = error_message(
        run_cli("databases", "create", str(directory), DOCKYARD_SYSTEM=str(system)), 3
    )
    assert "sslmode" in message and message.endswith(f"correct {directory / name}")


@pytest.mark.parametrize(
    ("role", "expected"),
    [("other_role", "must have the same name"), ('x"; DROP TABLE orders', "only a-z, 0-9 and _")],
)
def test_invalid_or_mismatched_role_name_is_rejected(
    directory: Path, role: str, expected: str
) -> None:
    url = directory / "order" / "database_url"
    rewrite(url, url.read_text().replace(f"//{NAME_PREFIX}order:", f"//{quote(role)}:"))
    with pytest.raises(HostEnvironmentError, match=expected):
        asyncio.run(SecretsDirectory(directory, SHOP).create_databases())


def test_error_names_the_unknown_redis_url_option() -> None:
    with pytest.raises(HostEnvironmentError, match="has the option colour"):
        asyncio.run(check_redis("redis://127.0.0.1:1/0?colour=blue", "test"))


def test_malformed_url_error_hides_the_password() -> None:
    for attempt in (
        provision_databases("postgresql://me:hunter2/x@db/postgres", []),
        check_redis("redis://:hunter2/x@redis/0", "test"),
    ):
        with pytest.raises(HostEnvironmentError, match="%2F") as raised:
            asyncio.run(attempt)
        assert "hunter2" not in str(raised.value)
