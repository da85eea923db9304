"""A benchmark of events a second against the number of replicas of their subscriber."""
