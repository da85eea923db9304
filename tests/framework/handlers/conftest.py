"""The fixtures of the hotels service."""

from tests.framework.participant.hotels_fixtures import hotels, hotels_url

__all__ = ["hotels", "hotels_url"]
