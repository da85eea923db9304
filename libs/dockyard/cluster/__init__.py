"""Coordination of a service's replicas with leases, fencing tokens and consistent hashing.

See docs/patterns.md and docs/replicas.md.
"""
