"""The building blocks of a service that takes part in sagas, try-confirm-cancel (TCC) and two-phase commit.

They include the idempotency barrier (command deduplication), command batching, holds (reservations) and prepared
transactions. See docs/add-a-participant.md.
"""
