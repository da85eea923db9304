"""Servers, clients and error mapping for gRPC."""
