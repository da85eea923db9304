"""What a deployment needs before its services start: secrets that stay, and databases that these secrets open."""

import asyncio
import re
import stat
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Barrier
from urllib.parse import quote, urlsplit

import asyncpg
import pytest

from dockyard.audit.run import audit_databases
from dockyard.deployment import Deployment, audited
from dockyard.local.databases import can_be_used, provide
from dockyard.local.problems import EnvironmentProblem
from dockyard.local.provisioner import check_redis
from dockyard.secrets import Secrets, Servers
from libs.runtime.clock import SystemClock
from libs.runtime.migrate import migrate
from libs.topology import SERVICES
from tests.databases import RUN, Administrator
from tests.integration.local.test_commands import dockyard, one_sentence

# As people choose them, and as somebody would who wants more than a password.
PASSWORD = "it's \"100 %\" safe'; DROP ROLE postgres; --/@:"

MARK = f"deployed_{RUN}_"
SERVERS = Servers("postgres:5432", "redis:6379")
# What the role may do with at least one table.
MAY = """
    SELECT DISTINCT may
      FROM pg_tables, unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE', 'TRUNCATE', 'TRIGGER']) AS may
     WHERE schemaname = 'public' AND has_table_privilege(tablename, may)
"""


@pytest.fixture
def directory(tmp_path: Path, administrator: Administrator) -> Iterator[Path]:
    """Secrets for the tests' server, with names that nobody else has there."""
    directory = tmp_path / "secrets"
    where = urlsplit(administrator.url).netloc.rpartition("@")[2]
    Secrets(directory).make(Servers(where, "127.0.0.1:1"))
    rewrite(directory / "postgres" / "admin_url", administrator.url)
    for path in (*directory.glob("*/database_url"), directory / "tools" / "target.json"):
        rewrite(path, path.read_text().replace("dockyard_", MARK))
    owners = [url.read_text() for url in directory.glob("*/database_url")]
    yield directory
    administrator.wait_for(administrator.drop_with_roles([*owners, *target_of(directory).values()]))


def target_of(directory: Path) -> Mapping[str, str]:
    """By which URLs commands look into the databases."""
    return Deployment.read(directory / "tools" / "target.json").database_urls


def rewrite(path: Path, text: str) -> None:
    path.chmod(0o600)
    path.write_text(text)


def test_secrets_are_made_once_and_are_nobody_elses(tmp_path: Path) -> None:
    secrets, servers = Secrets(tmp_path / "secrets"), SERVERS
    new = secrets.make(servers)
    before = {path: path.read_text() for path in new}
    assert stat.S_IMODE((tmp_path / "secrets").stat().st_mode) == 0o700

    assert secrets.make(servers) == []
    assert {path: path.read_text() for path in new} == before


def test_each_deployment_has_its_own_redis_namespace(tmp_path: Path) -> None:
    for name in ("staging", "production"):
        Secrets(tmp_path / name).make(SERVERS)
        assert len({path.read_text() for path in tmp_path.glob(f"{name}/*/redis_namespace")}) == 1
    assert len({path.read_text() for path in tmp_path.glob("*/*/redis_namespace")}) == 2


def test_a_directory_that_others_may_read_is_closed(tmp_path: Path) -> None:
    (tmp_path / "secrets" / "tools").mkdir(parents=True)
    (tmp_path / "secrets").chmod(0o755)
    Secrets(tmp_path / "secrets").make(SERVERS)
    assert stat.S_IMODE((tmp_path / "secrets").stat().st_mode) == 0o700


def test_a_directory_that_is_used_for_something_else_is_left_alone(tmp_path: Path) -> None:
    (tmp_path / "notes.txt").touch()
    tmp_path.chmod(0o755)
    with pytest.raises(EnvironmentProblem, match=r"holds notes\.txt too"):
        Secrets(tmp_path).make(SERVERS)
    assert stat.S_IMODE(tmp_path.stat().st_mode) == 0o755
    assert [path.name for path in tmp_path.iterdir()] == ["notes.txt"]


@pytest.mark.parametrize("where", ["postgresql://me:hunter2@db:5432/postgres", "db", "db:0", "d\nb:5432", "db:5432/x"])
@pytest.mark.parametrize("server", ["--postgres", "--redis"])
def test_a_server_is_a_host_and_a_port(tmp_path: Path, server: str, where: str) -> None:
    sentence = one_sentence(dockyard("secrets", "create", str(tmp_path / "secrets"), server, where, "--json"), 2)
    assert "HOST:PORT" in sentence and "hunter2" not in sentence
    assert not (tmp_path / "secrets").exists()


def test_made_twice_at_once_they_fit_together(tmp_path: Path) -> None:
    together = Barrier(8)

    def make(_: int) -> list[Path]:
        together.wait()
        return Secrets(tmp_path).make(SERVERS)

    with ThreadPoolExecutor(8) as pool:
        new = [path for paths in pool.map(make, range(8)) for path in paths]
    assert len(new) == len(set(new))
    owners = {path.parent.name: urlsplit(path.read_text()).path for path in tmp_path.glob("*/database_url")}
    assert {name: urlsplit(url).path for name, url in target_of(tmp_path).items()} == owners
    password = urlsplit((tmp_path / "order" / "redis_url").read_text()).password
    assert (tmp_path / "redis" / "redis.conf").read_text() == f"requirepass {password}\n"


@pytest.mark.parametrize("name", ["redis/redis.conf", "order/database_url", "payment/card_private_keys"])
@pytest.mark.parametrize("left", [b"", b"\xff"])
def test_a_file_that_says_nothing_is_told(tmp_path: Path, name: str, left: bytes) -> None:
    secrets, servers = Secrets(tmp_path), SERVERS
    secrets.make(servers)
    (tmp_path / name).chmod(0o600)
    (tmp_path / name).write_bytes(left)
    with pytest.raises(EnvironmentProblem, match=f"{name} is empty or no text"):
        secrets.make(servers)


def test_a_target_that_lacks_a_service_is_told(tmp_path: Path) -> None:
    (tmp_path / "target.json").write_text('{"services": {}, "database_urls": {"order": "postgresql://"}}')
    target = Deployment.read(tmp_path / "target.json")
    with pytest.raises(EnvironmentProblem, match="does not say where order is"):
        target.urls["order"]
    with pytest.raises(EnvironmentProblem, match="does not name the database of"):
        audited(target)


HALF = '{"services": {"order": {"host": "order", "http_port": 1, "grpc_port": 1}}, "database_urls": {%s}}'
URLS = ", ".join(f'"{service.name}": "postgresql://me:hunter2@db/x?sslmode=perhaps"' for service in SERVICES)


@pytest.mark.parametrize("command", ["status", "order list", "audit", "demo", "bench"])
@pytest.mark.parametrize(
    ("target", "said"),
    [
        (None, "Too many levels of symbolic links"),
        (HALF.replace('"order", "http', '"or\\nder", "http') % URLS, "does not say where order is"),
        (HALF % URLS, "order|inventory|sslmode"),
    ],
)
def test_a_target_that_leads_nowhere_is_one_sentence(
    tmp_path: Path, command: str, target: str | None, said: str
) -> None:
    path = tmp_path / "target.json"
    if target is None:
        path.symlink_to(path)
    else:
        path.write_text(target)
    done = dockyard(*command.split(), "--target", str(path))
    assert done.returncode in {1, 3}
    assert re.search(said, done.stderr) and "Traceback" not in done.stderr, done.stderr


def test_half_a_pair_of_keys_is_not_made_whole(tmp_path: Path) -> None:
    secrets, servers = Secrets(tmp_path), SERVERS
    secrets.make(servers)
    (tmp_path / "order" / "card_public_key").unlink()
    with pytest.raises(EnvironmentProblem, match="without its other half"):
        secrets.make(servers)


def test_the_secrets_open_their_databases_whatever_the_password_is(directory: Path) -> None:
    url = directory / "order" / "database_url"
    parts = urlsplit(url.read_text())
    where = parts.netloc.rpartition("@")[2]
    rewrite(url, parts._replace(netloc=f"{parts.username}:{quote(PASSWORD, safe='')}@{where}").geturl())

    async def create() -> None:
        urls = await Secrets(directory).create_databases()
        assert all([await can_be_used(url) for url in urls.values()])
        connection = await asyncpg.connect((directory / "postgres" / "admin_url").read_text())
        sorts = await connection.fetch("SELECT datcollate FROM pg_database WHERE datname LIKE $1", f"{MARK}%")
        await connection.close()
        assert {row["datcollate"] for row in sorts} == {"C"}

    asyncio.run(create())
    asyncio.run(create())


def test_who_audits_reads_everything_and_changes_nothing(directory: Path) -> None:
    asyncio.run(Secrets(directory).create_databases())
    for service in SERVICES:
        asyncio.run(migrate((directory / service.name / "database_url").read_text(), service.migrations))
    report = asyncio.run(audit_databases(target_of(directory), SystemClock(), 0, print))
    assert (report.settled, report.violations) == (True, ())
    for name, url in target_of(directory).items():
        owner = (directory / name / "database_url").read_text()
        # As a later migration does it.
        assert asyncio.run(ask(owner, "CREATE TABLE of_tomorrow (id int PRIMARY KEY)")) == []
        assert asyncio.run(ask(url, "SELECT * FROM of_tomorrow")) == []
        assert asyncio.run(ask(url, MAY)) == [("SELECT",)]
        for change in ("INSERT INTO of_tomorrow VALUES (1)", "DELETE FROM alembic_version", "CREATE TABLE mine ()"):
            with pytest.raises(asyncpg.InsufficientPrivilegeError):
                asyncio.run(ask(url, change))
    # Again, as every start of a deployment does it.
    asyncio.run(Secrets(directory).create_databases())


async def ask(url: str, question: str) -> list[tuple[object, ...]]:
    connection = await asyncpg.connect(url)
    try:
        return [tuple(row) for row in await connection.fetch(question)]
    finally:
        await connection.close()


@pytest.mark.parametrize(
    ("owner", "query", "said"),
    [("postgres/admin_url", "?sslmode=perhaps", "sslmode"), ("order/database_url", "?sslmode=perhaps", "sslmode")],
)
def test_a_url_that_is_of_no_use_is_named_by_its_file(directory: Path, owner: str, query: str, said: str) -> None:
    rewrite(directory / owner, (directory / owner).read_text() + query)
    sentence = one_sentence(dockyard("databases", "create", str(directory)), 3)
    assert said in sentence and sentence.endswith(f"correct {directory / owner}")


@pytest.mark.parametrize(
    ("role", "said"),
    [("somebody", "role and database have one name"), ('x"; DROP TABLE orders', "small letters, digits and _")],
)
def test_a_role_that_is_not_its_databases_is_told(directory: Path, role: str, said: str) -> None:
    url = directory / "order" / "database_url"
    rewrite(url, url.read_text().replace(f"//{MARK}order:", f"//{quote(role)}:"))
    with pytest.raises(EnvironmentProblem, match=said):
        asyncio.run(Secrets(directory).create_databases())


def test_an_unknown_option_in_the_redis_url_is_named() -> None:
    with pytest.raises(EnvironmentProblem, match="has the option colour"):
        asyncio.run(check_redis("redis://127.0.0.1:1/0?colour=blue", "test"))


def test_a_servers_password_that_breaks_its_url_is_not_shown() -> None:
    for refused in (
        provide("postgresql://me:hunter2/x@db/postgres", []),
        check_redis("redis://:hunter2/x@redis/0", "test"),
    ):
        with pytest.raises(EnvironmentProblem, match="%2F") as raised:
            asyncio.run(refused)
        assert "hunter2" not in str(raised.value)
