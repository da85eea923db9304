"""The AsyncAPI document of a system's events."""
