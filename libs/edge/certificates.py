"""Who may speak to a service, and as whom it speaks: certificates of one authority at both ends of a connection.

They are read anew when their files are, as cert-manager and the kubelet renew them: the next connection has the new
ones. What cannot be used is logged, and the ones before it stay.
"""

import ssl
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

import grpc

from libs.kernel.errors import StartupError
from libs.telemetry.logs import get_logger

# As in a Kubernetes Secret of the type kubernetes.io/tls: our certificate and whoever stands between it and the
# authority, its key, and the authorities whose certificates we accept.
CERT_FILE, KEY_FILE, CA_FILE = "tls.crt", "tls.key", "ca.crt"

log = get_logger(__name__)


@dataclass(frozen=True, slots=True)
class TlsCredentials:
    """What the files said at one moment."""

    chain: bytes
    key: bytes = field(repr=False)
    ca_bundle: bytes
    server_context: ssl.SSLContext


class CertificateStore:
    """Those of one directory. Raises CannotStart when they cannot be used from the start."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._loaded_versions = self._file_versions()
        self._credentials = load_credentials(directory)

    def current(self) -> TlsCredentials:
        """What the files say, or the last thing they said that can be used."""
        versions = self._file_versions()
        if versions != self._loaded_versions:
            self._loaded_versions = versions
            try:
                self._credentials = load_credentials(self._directory)
                log.info("certificates renewed")
            except StartupError as error:
                log.warning("new certificates are not used: %s", error)
        return self._credentials

    def _file_versions(self) -> list[tuple[int, int]]:
        paths = [self._directory / name for name in (CERT_FILE, KEY_FILE, CA_FILE)]
        stats = [path.stat() for path in paths if path.exists()]
        return [(stat.st_mtime_ns, stat.st_ino) for stat in stats]

    def for_grpc_server(self) -> grpc.ServerCredentials:
        """Whoever connects must have a certificate; asked anew at each connection."""

        def configuration() -> grpc.ServerCertificateConfiguration:
            credentials = self.current()
            return grpc.ssl_server_certificate_configuration(
                [(credentials.key, credentials.chain)], credentials.ca_bundle
            )

        return grpc.dynamic_ssl_server_credentials(configuration(), configuration, require_client_authentication=True)

    def for_http_server(self) -> ssl.SSLContext:
        """The same for asyncio's servers."""
        context = _ReloadingSslContext(ssl.PROTOCOL_TLS_SERVER)
        context.certificates = self
        return context

    def for_grpc_client(self) -> grpc.ChannelCredentials:
        """What a channel shows for as long as it lasts."""
        credentials = self.current()
        return grpc.ssl_channel_credentials(credentials.ca_bundle, credentials.key, credentials.chain)

    def for_http_client(self) -> ssl.SSLContext:
        """The same for one client; it also believes whom everybody does."""
        return _load_into_context(ssl.create_default_context(), self._directory)


class _ReloadingSslContext(ssl.SSLContext):
    """Stands for the context that the files make at the moment of a connection."""

    certificates: CertificateStore

    def wrap_bio(
        self,
        incoming: ssl.MemoryBIO,
        outgoing: ssl.MemoryBIO,
        server_side: bool = False,
        server_hostname: str | bytes | None = None,
        session: ssl.SSLSession | None = None,
    ) -> ssl.SSLObject:
        return self.certificates.current().server_context.wrap_bio(
            incoming, outgoing, server_side, server_hostname, session
        )


@cache
def get_certificate_store(directory: str) -> CertificateStore | None:
    """The certificates of this process; none where no directory is named. Raises CannotStart."""
    return CertificateStore(Path(directory)) if directory else None


def load_credentials(directory: Path) -> TlsCredentials:
    """Raises CannotStart with what is wrong with them."""
    paths = [directory / name for name in (CERT_FILE, KEY_FILE, CA_FILE)]
    chain, key, ca_bundle = (_read_file(path) for path in paths)
    # Some 9 MiB that a process without certificates does not need.
    from libs.edge.certificate_checks import validate_certificates  # noqa: PLC0415

    validate_certificates(directory, chain, key, ca_bundle)
    server_context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server_context.verify_mode = ssl.CERT_REQUIRED
    return TlsCredentials(chain, key, ca_bundle, _load_into_context(server_context, directory))


def _read_file(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError as error:
        raise StartupError(f"{path} cannot be read ({error.strerror}): put it there, or set no TLS_DIRECTORY") from None


def _load_into_context(context: ssl.SSLContext, directory: Path) -> ssl.SSLContext:
    """The context with our certificate, and trusting our authorities as well."""
    try:
        context.load_verify_locations(directory / CA_FILE)
        context.load_cert_chain(str(directory / CERT_FILE), str(directory / KEY_FILE))
    except OSError:
        raise StartupError(f"{directory} changed while it was read: try again") from None
    return context
