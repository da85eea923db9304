"""Dockyard: sagas, event sourcing and resilience patterns for FastAPI and SQLAlchemy services."""
