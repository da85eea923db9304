"""The write side of CQRS: commands append an order's events."""
