"""The service of the guide "Run a large batch"."""

from examples.how_to.payouts import service

__all__ = ["service"]
