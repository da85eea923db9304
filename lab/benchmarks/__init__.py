"""Benchmarks without a `dockyard` command. Run one with `python -m lab.benchmarks.NAME`."""
