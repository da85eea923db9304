"""A service's connections to its database are as secret as its URL says."""

import os
from collections.abc import Iterator
from datetime import timedelta
from ipaddress import ip_address
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from sqlalchemy import text

from dockyard.local.account import server_account
from libs.kernel.errors import Unavailable
from libs.runtime.clock import SystemClock
from libs.runtime.database import Database
from libs.runtime.migrate import check_schema, migrate
from libs.topology import HOST
from services.psp.main import MIGRATIONS
from tests.servers import own_postgres

IS_SECRET = text("SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()")


def vouched(path: Path) -> Path:
    """A new certificate for this machine, which is its own authority; its key is beside it."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, path.stem)])
    now = SystemClock().now()
    signed = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number(), now, now + timedelta(days=1))
        .add_extension(x509.SubjectAlternativeName([x509.IPAddress(ip_address(HOST))]), critical=False)
        .sign(key, hashes.SHA256())
    )
    path.write_bytes(signed.public_bytes(serialization.Encoding.PEM))
    private = (serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    secret = path.with_suffix(".key")
    secret.write_bytes(key.private_bytes(*private))
    secret.chmod(0o600)
    if account := server_account():
        os.chown(secret, account.uid, account.gid)
    return path


@pytest.fixture(scope="module")
def certificate(server_directory: Path) -> Path:
    return vouched(server_directory / "server.crt")


@pytest.fixture(scope="module")
def secretive(server_directory: Path, certificate: Path) -> Iterator[str]:
    files = {"ssl_cert_file": str(certificate), "ssl_key_file": str(certificate.with_suffix(".key"))}
    with own_postgres(server_directory, "secretive", ssl="on", **files) as url:
        yield url


async def test_a_url_may_ask_for_the_servers_certificate(secretive: str, certificate: Path) -> None:
    url = f"{secretive}?sslmode=verify-full&sslrootcert={certificate}"
    await migrate(url, MIGRATIONS)
    database = Database.open(url, 1, "test")
    await check_schema(database, MIGRATIONS)
    async with database.read() as connection:
        assert await connection.scalar(IS_SECRET)
    await database.close()


async def test_a_server_that_somebody_else_vouches_for_is_not_talked_to(secretive: str, tmp_path: Path) -> None:
    strange = vouched(tmp_path / "strange.crt")
    database = Database.open(f"{secretive}?sslmode=verify-full&sslrootcert={strange}", 1, "test")
    with pytest.raises(Unavailable) as raised:
        await database.ping()
    assert "certificate verify failed" in str(raised.value.__cause__)
    await database.close()
