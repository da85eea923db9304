"""The entry point of the relay's processes."""

from tests.framework.kafka.relay import create_relay

service = create_relay("crashes")
