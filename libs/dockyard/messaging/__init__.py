"""Reliable messaging between services: transactional outbox, idempotent consumers and dead letters.

See docs/patterns.md.
"""
