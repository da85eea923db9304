"""The registry of all failure and overload drills, keyed by name."""

from collections.abc import Mapping

from lab.drill.cap_partition import CAP_DRILL
from lab.drill.cassandra_failures import CASSANDRA_DRILL
from lab.drill.definition import DrillDefinition
from lab.drill.metastable_failure import METASTABLE_DRILL
from lab.drill.overload import OVERLOAD_DRILL
from lab.drill.postgres_failover import FAILOVER_DRILL
from lab.drill.process_failures import (
    DATABASE_RESTART_DRILL,
    FREEZE_DRILL,
    KILL_DRILL,
    PARTITION_DRILL,
    REDIS_FAILOVER_DRILL,
)
from lab.drill.retry_storm import RETRY_STORM_DRILL
from lab.drill.rolling_restart import ROLLING_RESTART_DRILL

DRILLS: Mapping[str, DrillDefinition] = {
    drill.name: drill
    for drill in (
        OVERLOAD_DRILL,
        RETRY_STORM_DRILL,
        METASTABLE_DRILL,
        ROLLING_RESTART_DRILL,
        KILL_DRILL,
        FREEZE_DRILL,
        PARTITION_DRILL,
        DATABASE_RESTART_DRILL,
        FAILOVER_DRILL,
        REDIS_FAILOVER_DRILL,
        CASSANDRA_DRILL,
        CAP_DRILL,
    )
}
