"""The building blocks of a service that takes part in sagas, TCC and two-phase commit.

They include the idempotency barrier, command batching, holds and prepared transactions. See docs/add-a-participant.md.
"""
