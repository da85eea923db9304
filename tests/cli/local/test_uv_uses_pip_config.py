"""Tests that uv installs from the index that pip is configured for, and that it verifies hashes."""

import hashlib
import os
import ssl
import subprocess
import sys
import threading
import zipfile
from collections.abc import Iterator
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path

import pytest
import trustme

WHEEL = "private_package-1.0-py3-none-any.whl"
# Sends requests for any other host to a closed local port.
NO_INTERNET = {"HTTPS_PROXY": "http://127.0.0.1:1", "NO_PROXY": "127.0.0.1", "UV_HTTP_RETRIES": "0"}


@pytest.fixture
def wheels(tmp_path: Path) -> Path:
    """Provide a directory with a test wheel, and write a requirements file that pins the wheel's hash."""
    directory = tmp_path / "index/private-package"
    directory.mkdir(parents=True)
    with zipfile.ZipFile(directory / WHEEL, "w") as wheel:
        info = "private_package-1.0.dist-info"
        wheel.writestr("private_package.py", "")
        wheel.writestr(
            f"{info}/METADATA", "Metadata-Version: 2.1\nName: private-package\nVersion: 1.0\n"
        )
        wheel.writestr(
            f"{info}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
        )
        wheel.writestr(f"{info}/RECORD", "")
    digest = hashlib.sha256((directory / WHEEL).read_bytes()).hexdigest()
    (tmp_path / "requirements.txt").write_text(f"private-package==1.0 --hash=sha256:{digest}\n")
    return directory


@pytest.fixture
def index(wheels: Path, tmp_path: Path) -> Iterator[str]:
    """Provide the URL of an HTTPS package index that serves the test wheel, trusted only through `ca.pem`."""
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    authority.issue_cert("127.0.0.1").configure_cert(context)
    with HTTPServer(
        ("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=str(wheels.parent))
    ) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever).start()
        yield f"https://127.0.0.1:{server.server_port}/"
        server.shutdown()


def install(directory: Path, pip_conf: str = "", **variables: str) -> str:
    """Install a directory's `requirements.txt` with uv, and return the error output, which is empty on success."""
    (directory / "pip.conf").write_text(pip_conf)
    environ = {
        "PATH": os.environ["PATH"],
        "HOME": str(directory),
        "PIP_CONFIG_FILE": str(directory / "pip.conf"),
    }
    options = [
        "--quiet",
        "--python",
        sys.executable,
        "--target",
        "target",
        "--require-hashes",
        "-r",
        "requirements.txt",
    ]
    result = subprocess.run(
        [sys.executable, "-m", "dockyard_cli.local.uv_pip", "install", *options],
        cwd=directory,
        env={**environ, **NO_INTERNET, **variables},
        capture_output=True,
        text=True,
        check=False,
    )
    assert (directory / "target/private_package.py").exists() == (result.returncode == 0)
    return result.stderr if result.returncode else ""


def test_index_and_certificate_come_from_pip_variables(tmp_path: Path, index: str) -> None:
    overridden = "[global]\nindex-url = https://127.0.0.1:1/\ncert = /nowhere\n"
    assert "certificate" in install(tmp_path, PIP_INDEX_URL=index)
    assert (
        install(tmp_path, overridden, PIP_INDEX_URL=index, PIP_CERT=str(tmp_path / "ca.pem")) == ""
    )


def test_index_and_certificate_come_from_pip_conf(tmp_path: Path, index: str) -> None:
    assert (
        install(
            tmp_path,
            f"[global]\nquiet = 1\ncert = {tmp_path}/ca.pem\n[install]\nindex-url = {index}\n",
        )
        == ""
    )


@pytest.mark.sweep
def test_uv_variables_take_precedence(tmp_path: Path, index: str) -> None:
    pip_conf = (
        "[global]\nindex-url = https://127.0.0.1:1/\ntrusted-host =\n  127.0.0.2\n  127.0.0.1\n"
    )
    assert install(tmp_path, pip_conf, UV_DEFAULT_INDEX=index) == ""


def test_a_directory_of_wheels_replaces_the_index(tmp_path: Path, wheels: Path) -> None:
    assert install(tmp_path, PIP_NO_INDEX="1", PIP_FIND_LINKS=f"/nowhere {wheels}") == ""


def test_a_changed_wheel_is_rejected(tmp_path: Path, wheels: Path) -> None:
    with zipfile.ZipFile(wheels / WHEEL, "a") as wheel:
        wheel.writestr("backdoor.py", "")
    assert "Hash mismatch" in install(tmp_path, PIP_NO_INDEX="1", PIP_FIND_LINKS=str(wheels))
