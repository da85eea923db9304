"""The health of a service's process: supervised tasks, lag, stuck workers, memory, shutdown and crash points."""
