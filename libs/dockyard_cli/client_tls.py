"""TLS client configuration for CLI commands that call services over mTLS.

The certificates are read from the directory in DOCKYARD_TLS_DIRECTORY. See docs/deployment.md.
"""

import os
import ssl
from functools import cache

from dockyard.errors import StartupError
from dockyard.runtime.certificates import CertificateStore, get_certificate_store
from dockyard_cli.errors import HostEnvironmentError

TLS_DIRECTORY_ENV = "DOCKYARD_TLS_DIRECTORY"


def load_client_certificates() -> CertificateStore | None:
    """Load the CLI's TLS certificates, or return None if DOCKYARD_TLS_DIRECTORY is not set.

    Raises:
        HostEnvironmentError: If the certificates cannot be loaded.
    """
    directory = os.environ.get(TLS_DIRECTORY_ENV, "")
    if not directory:
        return None
    try:
        return get_certificate_store(directory)
    except StartupError as error:
        raise HostEnvironmentError(str(error)) from None


def tls_verify(url: str) -> ssl.SSLContext | bool:
    """Return the value of httpx's `verify` argument for a request to `url`.

    The public CA bundle is loaded only for https URLs, because loading it takes as long as twenty requests.

    Raises:
        HostEnvironmentError: If the client certificates cannot be loaded.
    """
    certificates = load_client_certificates()
    if certificates is not None:
        return certificates.for_http_client()
    return _empty_trust_context() if url.lower().startswith("http:") else True


@cache
def _empty_trust_context() -> ssl.SSLContext:
    return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


def with_admin_scheme(url: str) -> str:
    """Return an admin API URL with its scheme changed to https if TLS certificates are configured."""
    return url.replace("http://", "https://", 1) if os.environ.get(TLS_DIRECTORY_ENV) else url
