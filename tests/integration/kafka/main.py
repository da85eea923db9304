"""The entry point of the relay's processes."""

from tests.integration.kafka.relay import create_relay

service = create_relay("crashes")
