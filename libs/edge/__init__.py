"""The network layer that all services share: HTTP and gRPC servers and clients, mTLS and error mapping."""
