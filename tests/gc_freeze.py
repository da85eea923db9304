"""Imported last by the process that forks services: what is there by then is shared by all of them, and stays so.

A child that looked through it for garbage would copy every page of it first.
"""

import gc

gc.collect()
gc.freeze()
