"""Validation of a TLS certificate, its private key and the CA bundle before they are used."""

from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from dockyard.clock import SystemClock
from dockyard.errors import StartupError
from dockyard.network.certificates import CA_FILE, CERT_FILE, KEY_FILE


def validate_certificates(directory: Path, chain: bytes, key: bytes, ca_bundle: bytes) -> None:
    """Check that a TLS certificate matches its key, is currently valid and was issued by a trusted CA.

    The contents are in PEM format. `directory` is used only in error messages.

    Raises:
        StartupError: If a check fails. The message names the file and the remedy.
    """
    certificates = _parse_certificates(directory / CERT_FILE, chain)
    trusted = _parse_certificates(directory / CA_FILE, ca_bundle)
    _check_key(directory, certificates[0], key)

    not_before = certificates[0].not_valid_before_utc
    not_after = certificates[0].not_valid_after_utc
    if not not_before <= SystemClock().now() < not_after:
        raise StartupError(
            f"{directory / CERT_FILE} is valid from {not_before:%Y-%m-%d %H:%M} "
            f"to {not_after:%Y-%m-%d %H:%M} UTC: renew it"
        )

    if not any(_is_issuer(authority, certificates[-1]) for authority in trusted):
        raise StartupError(
            f"{directory / CERT_FILE} was not issued by a CA in {directory / CA_FILE}: add the issuer's certificate"
        )


def _parse_certificates(path: Path, pem: bytes) -> list[x509.Certificate]:
    try:
        return x509.load_pem_x509_certificates(pem)
    except ValueError:
        raise StartupError(f"{path} contains no PEM certificate: replace the file") from None


def _check_key(directory: Path, certificate: x509.Certificate, pem: bytes) -> None:
    try:
        matches = load_pem_private_key(pem, password=None).public_key() == certificate.public_key()
    except ValueError, TypeError:
        raise StartupError(
            f"{directory / KEY_FILE} is not an unencrypted PEM private key: replace the file"
        ) from None
    if not matches:
        raise StartupError(
            f"{directory / KEY_FILE} is not the key of {directory / CERT_FILE}: install a matching pair"
        )


def _is_issuer(authority: x509.Certificate, certificate: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(authority)
    except ValueError, TypeError, InvalidSignature:
        return False
    return True
