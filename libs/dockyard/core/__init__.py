"""The state of a running service and the unit of work, on which the higher layers are built."""
