"""Resilience patterns: retries, circuit breakers, bulkheads, hedging, rate limits and load shedding.

See docs/patterns.md.
"""
