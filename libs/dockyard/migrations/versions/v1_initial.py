"""Create the framework's tables."""

from alembic import op

from dockyard.choreography.deferred_events import DEFERRED_EVENTS_DDL
from dockyard.cluster.postgres_lease_store import LEASES_DDL
from dockyard.eventsourcing.projection_updater import PROJECTIONS_DDL
from dockyard.eventsourcing.store import EVENTS_DDL
from dockyard.messaging.database_schema import INBOX_DDL, OUTBOX_DDL
from dockyard.participant.external.call_table import EXTERNAL_CALLS_DDL
from dockyard.participant.postgres_barrier import BARRIER_DDL
from dockyard.saga.admin.audit_log import OPERATOR_ACTIONS_DDL
from dockyard.saga.postgres_log import SAGA_DDL

revision = "v1"
down_revision = None

STATEMENTS = (
    # Cluster membership
    *LEASES_DDL,
    # Messaging
    *OUTBOX_DDL,
    *INBOX_DDL,
    # Event sourcing
    *EVENTS_DDL,
    *PROJECTIONS_DDL,
    # Participants
    *BARRIER_DDL,
    *EXTERNAL_CALLS_DDL,
    # Choreography
    *DEFERRED_EVENTS_DDL,
    # Coordinators
    *SAGA_DDL,
    *OPERATOR_ACTIONS_DDL,
)


def upgrade() -> None:
    """Run the statements in order."""
    for statement in STATEMENTS:
        op.execute(statement)
