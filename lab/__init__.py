"""Experiments on the shop: drills, the tour, the comparison, benchmarks and the console's playground.

Neither the framework nor the shop imports this package.
"""
