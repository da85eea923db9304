"""The shop's shared package: its services' contracts, value types and generated stubs."""

# Every service that uses one of the shop's contracts also needs its field constraints and its error codes.
from shop import fields, problems

__all__ = ["fields", "problems"]
