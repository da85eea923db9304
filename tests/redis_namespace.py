"""The Redis key namespace for tests that run a broker or a service without a whole platform."""

NAMESPACE = "test"
