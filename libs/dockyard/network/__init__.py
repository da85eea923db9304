"""Ports, TLS certificates, URLs and Redis connections, below the servers and clients that use them."""
