"""The records that make a command take effect once: the barrier, fingerprints of requests, and stored results."""
