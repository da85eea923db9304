"""The job queue, which does work later, and again if it fails. See ADR 13."""
