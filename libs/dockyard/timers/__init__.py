"""Durable timers, which run a command at a later time. See `Transaction.schedule` and ADR 13."""
