"""How a command takes effect at most once: the barrier, the fingerprints of requests, and the stored results."""
