"""All drills, by their names."""

from collections.abc import Mapping

from dockyard.drill.breaker import BREAKER
from dockyard.drill.drill import Drill
from dockyard.drill.losses import FAILOVER, FREEZE, KILL, PARTITION
from dockyard.drill.metastable import METASTABLE
from dockyard.drill.noisy_neighbour import NOISY_NEIGHBOUR
from dockyard.drill.overload import OVERLOAD
from dockyard.drill.recovery import RECOVERY
from dockyard.drill.retry_storm import RETRY_STORM
from dockyard.drill.rolling_restart import ROLLING_RESTART

DRILLS: Mapping[str, Drill] = {
    one.name: one
    for one in (
        OVERLOAD,
        BREAKER,
        RETRY_STORM,
        METASTABLE,
        NOISY_NEIGHBOUR,
        ROLLING_RESTART,
        KILL,
        FREEZE,
        PARTITION,
        FAILOVER,
        RECOVERY,
    )
}
