"""The names of the shop's coordination modes, as plain strings."""

from shop.coordination_modes import CoordinationMode

ORCHESTRATED = "orchestrated"
CHOREOGRAPHED = "choreographed"
TCC = "tcc"
TWO_PHASE = "twophase"
NAIVE = "naive"

# The value of the setting `COORDINATION_MODES` that turns on every mode.
ALL_MODES = ",".join(CoordinationMode)
