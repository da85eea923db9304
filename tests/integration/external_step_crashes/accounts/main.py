"""The service of the guide "Call a service that you do not control"."""

from examples.how_to.external_step import service

__all__ = ["service"]
