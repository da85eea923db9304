"""Tests of which certificate authorities the CLI trusts."""

import ssl

import pytest

from dockyard_cli.credentials import TLS_DIRECTORY_ENV, tls_verify


@pytest.fixture(autouse=True)
def no_certificates(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(TLS_DIRECTORY_ENV, raising=False)


def test_https_is_verified_against_public_cas() -> None:
    assert tls_verify("https://orders.example") is True
    assert tls_verify("HTTPS://orders.example") is True


def test_plain_http_loads_and_trusts_no_cas() -> None:
    context = tls_verify("http://127.0.0.1:8101")
    assert isinstance(context, ssl.SSLContext)
    assert context.verify_mode is ssl.CERT_REQUIRED
    assert context.cert_store_stats()["x509_ca"] == 0
