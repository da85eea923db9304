"""The REST and gRPC APIs, which call the write side and the read side."""
