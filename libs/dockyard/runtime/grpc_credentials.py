"""gRPC credentials for mutual TLS (mTLS), built from a certificate store."""

import grpc

from dockyard.runtime.certificates import CertificateStore


def server_credentials(certificates: CertificateStore) -> grpc.ServerCredentials:
    """Return gRPC server credentials that require a client certificate and are refreshed for each connection."""

    def configuration() -> grpc.ServerCertificateConfiguration:
        credentials = certificates.current()
        return grpc.ssl_server_certificate_configuration([(credentials.key, credentials.chain)], credentials.ca_bundle)

    return grpc.dynamic_ssl_server_credentials(configuration(), configuration, require_client_authentication=True)


def channel_credentials(certificates: CertificateStore) -> grpc.ChannelCredentials:
    """Return gRPC channel credentials with the current client certificate. They do not follow renewals."""
    credentials = certificates.current()
    return grpc.ssl_channel_credentials(credentials.ca_bundle, credentials.key, credentials.chain)
