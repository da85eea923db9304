"""Launchers of replicated servers on one machine, for experiments with failovers."""
