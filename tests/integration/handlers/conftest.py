"""The fixtures of the hotels service."""

from tests.integration.participant.conftest import hotels, hotels_url

__all__ = ["hotels", "hotels_url"]
