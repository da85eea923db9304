"""The result of one check."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class CheckFinding:
    """A changed contract, or a problem with a service's migrations or declarations.

    Attributes:
        subject: Where it is, such as `hotels: action reserve-rooms: request`.
        message: What has changed or is wrong.
        remedy: What to do about it. Empty for a compatible change, or if the message of a problem says it.
    """

    subject: str
    message: str
    remedy: str = ""
