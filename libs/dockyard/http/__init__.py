"""Conventions for REST APIs: strict request bodies, problem details, idempotency keys and pagination."""
