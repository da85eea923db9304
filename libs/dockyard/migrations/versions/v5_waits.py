"""Add what waiting needs: sagas that wait, timers, pending calls to outside systems, and tracked choreographies."""

from alembic import op

revision = "v5"
down_revision = "v4"

# The constraints are NOT VALID, so that they scan no table. They allow all that the earlier ones did.
WAITS = (
    """
    ALTER TABLE sagas
        ADD COLUMN wake_at timestamptz,
        ADD COLUMN woke_at timestamptz,
        DROP CONSTRAINT sagas_status_check,
        ADD CONSTRAINT sagas_status_check
            CHECK (status IN ('running', 'waiting', 'compensating', 'parked', 'ended')) NOT VALID
    """,
    "CREATE INDEX sagas_waiting ON sagas (wake_at) WHERE status = 'waiting'",
    "CREATE INDEX sagas_waiting_by_id ON sagas (saga_id) WHERE status = 'waiting'",
    # `deadline` is NULL until the saga reaches the step. `outcome` is set once, by a signal or by the timeout.
    """
    CREATE TABLE saga_waits (
        saga_id text COLLATE "C" NOT NULL,
        step text COLLATE "C" NOT NULL,
        deadline timestamptz,
        outcome text COLLATE "C" NOT NULL DEFAULT '' CHECK (outcome IN ('', 'signal', 'timeout')),
        signal jsonb,
        PRIMARY KEY (saga_id, step)
    )
    """,
    """
    ALTER TABLE operator_actions
        DROP CONSTRAINT operator_actions_action_type_check,
        ADD CONSTRAINT operator_actions_action_type_check
            CHECK (action_type IN ('retry', 'skip', 'compensate', 'close', 'signal')) NOT VALID
    """,
)

# An application may already have a table named `timers`.
TIMERS = (
    # Timers and messages share one sequence, so that an id names one dead letter. `retry_at` is the end of a replica's
    # claim or of a backoff. `parked` marks a dead letter.
    """
    CREATE TABLE durable_timers (
        timer_id bigint PRIMARY KEY DEFAULT nextval('deferred_messages_message_id_seq'),
        command text COLLATE "C" NOT NULL,
        key text COLLATE "C" NOT NULL,
        due_at timestamptz NOT NULL,
        data bytea NOT NULL,
        traceparent text COLLATE "C" NOT NULL,
        retry_at timestamptz,
        failures int NOT NULL DEFAULT 0,
        error text COLLATE "C" NOT NULL DEFAULT '',
        parked boolean NOT NULL DEFAULT false,
        UNIQUE (command, key)
    )
    """,
    "CREATE INDEX durable_timers_to_fire ON durable_timers (command, greatest(due_at, retry_at)) WHERE NOT parked",
    "CREATE INDEX durable_timers_by_due_time ON durable_timers (due_at, timer_id)",
)

PENDING_CALLS = (
    # The first five columns are NULL unless the call is pending.
    """
    ALTER TABLE external_calls
        ADD COLUMN pending_since timestamptz,
        ADD COLUMN pending_until timestamptz,
        ADD COLUMN pending_message text COLLATE "C",
        ADD COLUMN pending_details bytea,
        ADD COLUMN poll_at timestamptz,
        ADD COLUMN reference text COLLATE "C" NOT NULL DEFAULT '',
        ADD COLUMN leased_until timestamptz NOT NULL DEFAULT '-infinity',
        ADD COLUMN refreshes bigint NOT NULL DEFAULT 0
    """,
    "CREATE INDEX external_calls_by_poll ON external_calls (poll_at)",
    """
    CREATE TABLE coordinator_wakes (
        id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
        coordinator text COLLATE "C" NOT NULL,
        transaction_id text COLLATE "C" NOT NULL,
        due_at timestamptz NOT NULL DEFAULT now(),
        expires_at timestamptz NOT NULL
    )
    """,
    "CREATE INDEX coordinator_wakes_due ON coordinator_wakes (due_at)",
    # See `dockyard.participant.retention`. As a function, it adds no planning to the statement that claims a command.
    """
    CREATE FUNCTION barrier_has_exemption(id text) RETURNS boolean LANGUAGE plpgsql STABLE AS $$
    BEGIN
        RETURN EXISTS (SELECT FROM barrier WHERE transaction_id = id COLLATE "C" AND step = '');
    END $$
    """,
)

# An application may already have a table named `choreographies`.
CHOREOGRAPHIES = (
    # `waits_for` and `wait_ended_by` apply while the status is 'waiting'. `failure_code` is set by an abort or the end.
    """
    CREATE TABLE tracked_choreographies (
        transaction_id text COLLATE "C" PRIMARY KEY,
        kind text COLLATE "C" NOT NULL,
        traceparent text COLLATE "C" NOT NULL,
        status text COLLATE "C" NOT NULL DEFAULT 'running'
            CHECK (status IN ('running', 'waiting', 'aborted', 'parked', 'ended')),
        started_at timestamptz NOT NULL,
        last_progress_at timestamptz NOT NULL,
        deadline_at timestamptz NOT NULL,
        aborted_at timestamptz,
        last_event text COLLATE "C" NOT NULL DEFAULT '',
        waits_for text COLLATE "C" NOT NULL DEFAULT '',
        wait_ended_by text[] COLLATE "C" NOT NULL DEFAULT '{}',
        parked_reason text COLLATE "C" NOT NULL DEFAULT '',
        failure_code text COLLATE "C" NOT NULL DEFAULT '',
        outcome text COLLATE "C" NOT NULL DEFAULT '' CHECK (outcome IN ('', 'completed', 'rejected'))
    ) WITH (fillfactor = 70)
    """,
    """
    CREATE INDEX tracked_choreographies_unfinished ON tracked_choreographies (status, transaction_id)
     WHERE status <> 'ended'
    """,
    "CREATE INDEX tracked_choreographies_ended ON tracked_choreographies (last_progress_at) WHERE status = 'ended'",
    # The participants' events that the service has consumed, and each parking.
    """
    CREATE TABLE choreography_events (
        transaction_id text COLLATE "C" NOT NULL,
        number bigint GENERATED ALWAYS AS IDENTITY,
        at timestamptz NOT NULL,
        event text COLLATE "C" NOT NULL,
        detail text COLLATE "C" NOT NULL,
        PRIMARY KEY (transaction_id, number)
    )
    """,
)


def upgrade() -> None:
    """Run the statements in order. Writes to `sagas` wait while its two indexes are built."""
    for statement in (*WAITS, *TIMERS, *PENDING_CALLS, *CHOREOGRAPHIES):
        op.execute(statement)
