"""As whom commands speak to services that ask who comes: DOCKYARD_TLS_DIRECTORY has their certificate."""

import os
from functools import cache
from typing import TYPE_CHECKING

from dockyard.local.errors import HostEnvironmentError

if TYPE_CHECKING:
    import ssl

    from libs.edge.certificates import CertificateStore

TLS_DIRECTORY_ENV = "DOCKYARD_TLS_DIRECTORY"


def load_client_certificates() -> "CertificateStore | None":
    """Raises EnvironmentProblem."""
    directory = os.environ.get(TLS_DIRECTORY_ENV, "")
    if not directory:
        return None
    from libs.edge.certificates import get_certificate_store
    from libs.kernel.errors import StartupError

    try:
        return get_certificate_store(directory)
    except StartupError as error:
        raise HostEnvironmentError(str(error)) from None


def tls_verify(url: str) -> "ssl.SSLContext | bool":
    """What httpx asks for by this name, to call this URL. Raises EnvironmentProblem.

    The list of public authorities is read only for https: that takes as long as twenty requests.
    """
    certificates = load_client_certificates()
    if certificates is not None:
        return certificates.for_http_client()
    return _empty_trust_context() if url.lower().startswith("http:") else True


@cache
def _empty_trust_context() -> "ssl.SSLContext":
    import ssl

    return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


def with_admin_scheme(url: str) -> str:
    """Where operators reach a service: by TLS when we have certificates, as it has them then."""
    return url.replace("http://", "https://", 1) if os.environ.get(TLS_DIRECTORY_ENV) else url
