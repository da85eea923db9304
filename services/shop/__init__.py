"""What the shop's services share: contracts, audit rules, sample data and commands."""

# Every service that uses one of the shop's contracts also needs its field constraints and its error codes.
from shop import fields, problems

__all__ = ["fields", "problems"]
