"""The coordination modes, as the REST API and the CLI name them."""

from enum import StrEnum


class CoordinationMode(StrEnum):
    """Enum of the ways to coordinate a checkout across services: two kinds of saga, TCC, two-phase commit or none.

    `NAIVE` has no log and no compensation, and is expected to fail.
    """

    ORCHESTRATED = "orchestrated"
    CHOREOGRAPHED = "choreographed"
    TCC = "tcc"
    TWO_PHASE = "twophase"
    NAIVE = "naive"
