"""The Redis namespace of tests that run a broker or a service without a whole platform."""

NAMESPACE = "test"
