"""Experiments on the shop: drills, the tour, the comparison, benchmarks and the console's playground.

It also has `dockyard new shop`, which only this repository needs. Neither the framework nor the shop imports it.
"""
