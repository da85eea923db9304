"""A module that the forkserver imports last, to exempt all existing objects from garbage collection.

Otherwise a garbage collection in a forked child would touch every shared memory page and cause it to be copied.
"""

import gc

gc.collect()
gc.freeze()
