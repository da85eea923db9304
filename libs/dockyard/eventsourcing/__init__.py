"""Event sourcing and CQRS on PostgreSQL: the event store, projections and read model rebuilds.

See docs/patterns.md.
"""
