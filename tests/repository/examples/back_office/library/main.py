"""The service of the guide "Schedule a command"."""

from examples.how_to.timers import service

__all__ = ["service"]
