"""The forkserver's last import, which freezes all objects so that the children keep sharing their memory.

Otherwise a garbage collection in a child would touch every page and cause it to be copied.
"""

import gc

gc.collect()
gc.freeze()
