"""Create the framework's tables."""

from alembic import op

revision = "v1"
down_revision = None

STATEMENTS = (
    # Cluster membership
    """
    CREATE TABLE replica_leases (
        token bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
        process text COLLATE "C" NOT NULL,
        expires_at timestamptz NOT NULL
    ) WITH (fillfactor = 50)
    """,
    # Messaging
    # `number` is the event's position in its stream. The relay assigns it after the row is committed.
    """
    CREATE TABLE outbox (
        sequence bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
        stream text COLLATE "C" NOT NULL,
        number bigint,
        event_id text COLLATE "C" NOT NULL,
        topic text COLLATE "C" NOT NULL,
        type text COLLATE "C" NOT NULL,
        source text COLLATE "C" NOT NULL,
        subject text COLLATE "C" NOT NULL,
        time timestamptz NOT NULL,
        traceparent text COLLATE "C" NOT NULL,
        data bytea NOT NULL,
        written_at timestamptz NOT NULL DEFAULT now()
    )
    """,
    "CREATE INDEX outbox_unnumbered ON outbox (sequence) WHERE number IS NULL",
    "CREATE UNIQUE INDEX outbox_by_stream_number ON outbox (stream, number) WHERE number IS NOT NULL",
    # Per stream: the last number assigned, and the offset that every consumer group has reached. `writer` distinguishes
    # this outbox from an earlier one that published streams of the same names to the same broker.
    """
    CREATE TABLE outbox_streams (
        stream text COLLATE "C" PRIMARY KEY,
        last_number bigint NOT NULL DEFAULT 0,
        consumed_up_to bigint NOT NULL DEFAULT 0 CHECK (consumed_up_to <= last_number),
        writer text COLLATE "C" NOT NULL DEFAULT gen_random_uuid()::text
    ) WITH (fillfactor = 50)
    """,
    # Numbers up to `rows_max` committed events, oldest first, and returns their count.
    #
    # VOLATILE is required: it gives each statement a new snapshot. The events are thus read after the streams are
    # locked, so concurrent relays never assign the same number twice.
    """
    CREATE FUNCTION assign_outbox_numbers(rows_max int) RETURNS bigint LANGUAGE plpgsql VOLATILE AS $$
    DECLARE
        given bigint;
    BEGIN
        IF NOT EXISTS (SELECT FROM outbox WHERE number IS NULL) THEN
            RETURN 0;
        END IF;
        PERFORM FROM outbox_streams ORDER BY stream FOR UPDATE;
        WITH fresh AS (
            SELECT sequence, stream, row_number() OVER (PARTITION BY stream ORDER BY sequence) AS place
              FROM (SELECT sequence, stream FROM outbox
                     WHERE number IS NULL ORDER BY sequence LIMIT rows_max) AS oldest
        ), numbered AS (
            UPDATE outbox SET number = at.last_number + fresh.place
              FROM fresh JOIN outbox_streams AS at USING (stream)
             WHERE outbox.sequence = fresh.sequence
            RETURNING outbox.stream, outbox.number
        ), moved AS (
            UPDATE outbox_streams AS at SET last_number = newest.number
              FROM (SELECT stream, max(number) AS number FROM numbered GROUP BY stream) AS newest
             WHERE at.stream = newest.stream
        )
        SELECT count(*) INTO given FROM numbered;
        RETURN given;
    END
    $$
    """,
    # Numbers new events, then returns each stream's events in the range (after, upto], in a single round trip.
    """
    CREATE FUNCTION next_outbox_batch(rows_max int, streams text[], afters bigint[], uptos bigint[])
    RETURNS SETOF outbox LANGUAGE plpgsql VOLATILE AS $$
    BEGIN
        PERFORM assign_outbox_numbers(rows_max);
        RETURN QUERY
            SELECT outbox.* FROM unnest(streams, afters, uptos) AS next (stream, after, upto)
              JOIN outbox ON outbox.stream = next.stream AND outbox.number > next.after AND outbox.number <= next.upto
             ORDER BY outbox.stream COLLATE "C", outbox.number;
    END
    $$
    """,
    # Each group's offset in each stream. It is updated in the handler's transaction, so an event takes effect once.
    """
    CREATE TABLE inbox (
        consumer_group text COLLATE "C" NOT NULL,
        stream text COLLATE "C" NOT NULL,
        number bigint NOT NULL DEFAULT 0,
        PRIMARY KEY (consumer_group, stream)
    ) WITH (fillfactor = 50)
    """,
    # Messages that failed, and later messages with the same subject, ordered by `message_id`. They are retried in the
    # background. `parked` marks a dead letter, which waits for an operator.
    """
    CREATE TABLE deferred_messages (
        message_id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
        consumer_group text COLLATE "C" NOT NULL,
        stream text COLLATE "C" NOT NULL,
        number bigint NOT NULL,
        event_id text COLLATE "C" NOT NULL,
        type text COLLATE "C" NOT NULL,
        source text COLLATE "C" NOT NULL,
        subject text COLLATE "C" NOT NULL,
        time text COLLATE "C" NOT NULL,
        traceparent text COLLATE "C" NOT NULL,
        data bytea NOT NULL,
        error text COLLATE "C" NOT NULL,
        failures int NOT NULL DEFAULT 0,
        parked boolean NOT NULL DEFAULT false,
        deferred_at timestamptz NOT NULL DEFAULT now()
    )
    """,
    "CREATE INDEX deferred_messages_by_subject ON deferred_messages (consumer_group, subject, message_id)",
    # The audit log of operator actions on dead letters. It keeps a copy of the message, including a skipped one.
    """
    CREATE TABLE message_actions (
        action_id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
        action_type text COLLATE "C" NOT NULL CHECK (action_type IN ('retry', 'skip')),
        operator text COLLATE "C" NOT NULL CHECK (operator <> ''),
        justification text COLLATE "C" NOT NULL CHECK (justification <> ''),
        evidence text COLLATE "C" NOT NULL CHECK (evidence <> '' OR action_type <> 'skip'),
        at timestamptz NOT NULL DEFAULT now(),
        message jsonb NOT NULL,
        data bytea NOT NULL
    )
    """,
    # Event sourcing
    """
    CREATE TABLE event_streams (
        stream_id text COLLATE "C" NOT NULL,
        version int NOT NULL,
        stream_type text COLLATE "C" NOT NULL,
        PRIMARY KEY (stream_id, stream_type)
    ) WITH (fillfactor = 70)
    """,
    """
    CREATE TABLE events (
        sequence bigint GENERATED ALWAYS AS IDENTITY,
        stream_id text COLLATE "C" NOT NULL,
        version int NOT NULL,
        type text COLLATE "C" NOT NULL,
        data jsonb NOT NULL,
        traceparent text COLLATE "C" NOT NULL,
        recorded_at timestamptz NOT NULL,
        stream_type text COLLATE "C" NOT NULL,
        schema_version int NOT NULL DEFAULT 1,
        PRIMARY KEY (stream_id, stream_type, version)
    )
    """,
    # Events are immutable, even for the service's own role, which owns the table.
    "REVOKE UPDATE, DELETE, TRUNCATE ON events FROM CURRENT_USER",
    """
    CREATE TABLE snapshots (
        stream_id text COLLATE "C" NOT NULL,
        stream_type text COLLATE "C" NOT NULL,
        version int NOT NULL,
        schema text COLLATE "C" NOT NULL,
        state json NOT NULL,
        PRIMARY KEY (stream_id, stream_type)
    )
    """,
    "CREATE UNIQUE INDEX events_by_sequence ON events (sequence)",
    # See `dockyard.eventsourcing.position`. An advisory lock's key is a 16-bit tag, 17494, followed by a 48-bit
    # position. The tag prevents clashes with other locks.
    """
    CREATE FUNCTION lock_event_watermark() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN
        PERFORM pg_advisory_xact_lock_shared((17494::bigint << 48) + coalesce(pg_sequence_last_value('events_sequence_seq'), 0));
        RETURN NULL;
    END
    $$
    """,  # noqa: E501  (databases have this text as the function's body)
    """
    CREATE TRIGGER events_lock_watermark BEFORE INSERT ON events
       FOR EACH STATEMENT EXECUTE FUNCTION lock_event_watermark()
    """,
    # VOLATILE gives each of the two statements its own snapshot, so the locks are read after the sequence.
    """
    CREATE FUNCTION settled_events(OUT settled bigint, OUT newest bigint) LANGUAGE plpgsql VOLATILE AS $$
    BEGIN
        newest := coalesce(pg_sequence_last_value('events_sequence_seq'), 0);
        SELECT least(newest, min(((classid::bigint & 65535) << 32) + objid::bigint)) INTO settled
          FROM pg_locks
         WHERE locktype = 'advisory' AND objsubid = 1 AND classid::bigint >> 16 = 17494 AND granted
           AND database = (SELECT oid FROM pg_database WHERE datname = current_database());
    END
    $$
    """,
    """
    CREATE TABLE projections (
        name text COLLATE "C" PRIMARY KEY,
        sequence bigint NOT NULL
    ) WITH (fillfactor = 50)
    """,
    """
    CREATE TABLE quarantined_streams (
        projection text COLLATE "C" NOT NULL,
        stream_id text COLLATE "C" NOT NULL,
        reason text COLLATE "C" NOT NULL,
        from_position bigint NOT NULL DEFAULT 0,
        attempts int NOT NULL DEFAULT 1,
        since timestamptz NOT NULL DEFAULT now(),
        retry_at timestamptz NOT NULL,
        PRIMARY KEY (projection, stream_id)
    )
    """,
    # Participants
    """
    CREATE TABLE barrier (
        transaction_id text COLLATE "C" NOT NULL,
        step text COLLATE "C" NOT NULL,
        operation text COLLATE "C" NOT NULL CHECK (operation IN ('do', 'undo', 'confirm')),
        fingerprint bytea NOT NULL,
        result bytea,
        inserted_by text COLLATE "C" NOT NULL CHECK (inserted_by IN ('do', 'undo', 'confirm')),
        created_at timestamptz NOT NULL DEFAULT now(),
        mode text COLLATE "C" NOT NULL DEFAULT 'immediate' CHECK (mode IN ('immediate', 'reserve', 'prepare')),
        action text COLLATE "C" NOT NULL DEFAULT '',
        coordinator text COLLATE "C" NOT NULL DEFAULT '',
        is_choreographed boolean NOT NULL DEFAULT false,
        PRIMARY KEY (transaction_id, step, operation)
    ) WITH (fillfactor = 70)
    """,
    # Clients' idempotency keys are purged by age. Transactions are purged by the timestamp in their ids.
    "CREATE INDEX barrier_keys_by_age ON barrier (created_at) WHERE transaction_id LIKE 'key:%'",
    # The rows of transactions whose id is in the range (after, upto] may have been purged.
    """
    CREATE TABLE barrier_purge_watermark (
        after text COLLATE "C" PRIMARY KEY,
        upto text COLLATE "C" NOT NULL
    )
    """,
    # See `dockyard.participant.holds`.
    """
    CREATE TABLE holds (
        transaction_id text COLLATE "C" NOT NULL,
        step text COLLATE "C" NOT NULL,
        action text COLLATE "C" NOT NULL,
        coordinator text COLLATE "C" NOT NULL,
        mode text COLLATE "C" NOT NULL CHECK (mode IN ('reserve', 'prepare')),
        fingerprint bytea NOT NULL,
        result bytea NOT NULL,
        expires_at timestamptz NOT NULL,
        PRIMARY KEY (transaction_id, step)
    )
    """,
    "CREATE INDEX holds_by_expiry ON holds (expires_at)",
    """
    CREATE TABLE external_calls (
        transaction_id text COLLATE "C" NOT NULL,
        step text COLLATE "C" NOT NULL,
        operation text COLLATE "C" NOT NULL CHECK (operation IN ('do', 'undo', 'confirm')),
        action text COLLATE "C" NOT NULL,
        mode text COLLATE "C" NOT NULL,
        coordinator text COLLATE "C" NOT NULL,
        hold_timeout_ms int NOT NULL,
        fingerprint bytea NOT NULL,
        kind text COLLATE "C",
        argument bytea NOT NULL,
        attempted boolean NOT NULL,
        created_at timestamptz NOT NULL DEFAULT now(),
        PRIMARY KEY (transaction_id, step, operation)
    )
    """,
    # Choreography
    """
    CREATE TABLE deferred_events (
        transaction_id text COLLATE "C" NOT NULL,
        step text COLLATE "C" NOT NULL,
        operation text COLLATE "C" NOT NULL CHECK (operation IN ('do', 'undo')),
        cause text COLLATE "C" NOT NULL,
        data bytea NOT NULL,
        traceparent text COLLATE "C" NOT NULL,
        deferred_at timestamptz NOT NULL DEFAULT now(),
        PRIMARY KEY (transaction_id, step, operation)
    )
    """,
    # Coordinators
    """
    CREATE TABLE sagas (
        saga_id text COLLATE "C" PRIMARY KEY,
        saga text COLLATE "C" NOT NULL,
        version int NOT NULL,
        status text COLLATE "C" NOT NULL DEFAULT 'running'
            CHECK (status IN ('running', 'compensating', 'parked', 'ended')),
        input jsonb NOT NULL,
        traceparent text COLLATE "C" NOT NULL,
        started_at timestamptz NOT NULL,
        updated_at timestamptz NOT NULL,
        outcome text COLLATE "C" NOT NULL DEFAULT '',
        parked_reason text COLLATE "C" NOT NULL DEFAULT '',
        owner_token bigint NOT NULL DEFAULT 0,
        sensitive text[] COLLATE "C" NOT NULL DEFAULT '{}',
        decision text COLLATE "C" NOT NULL DEFAULT '' CHECK (decision IN ('', 'commit', 'abort')),
        abort_code text COLLATE "C" NOT NULL DEFAULT '',
        abort_message text COLLATE "C" NOT NULL DEFAULT ''
    ) WITH (fillfactor = 70)
    """,
    "CREATE INDEX sagas_unfinished ON sagas (saga_id) WHERE status IN ('running', 'compensating')",
    "CREATE INDEX sagas_parked ON sagas (updated_at) WHERE status = 'parked'",
    "CREATE INDEX sagas_parked_by_id ON sagas (saga_id) WHERE status = 'parked'",
    """
    CREATE TABLE saga_log (
        saga_id text COLLATE "C" NOT NULL,
        seq int NOT NULL,
        at timestamptz NOT NULL,
        entry jsonb NOT NULL,
        PRIMARY KEY (saga_id, seq)
    )
    """,
    """
    CREATE TABLE operator_actions (
        action_id text COLLATE "C" PRIMARY KEY,
        idempotency_key text COLLATE "C" NOT NULL,
        fingerprint bytea NOT NULL,
        transaction_id text COLLATE "C" NOT NULL,
        action_type text COLLATE "C" NOT NULL CHECK (action_type IN ('retry', 'skip', 'compensate', 'close')),
        step text COLLATE "C" NOT NULL,
        operator text COLLATE "C" NOT NULL CHECK (operator <> ''),
        justification text COLLATE "C" NOT NULL CHECK (justification <> ''),
        evidence text COLLATE "C" NOT NULL CHECK (evidence <> '' OR action_type <> 'skip'),
        outcome text COLLATE "C" NOT NULL,
        rejected boolean NOT NULL,
        at timestamptz NOT NULL,
        forced boolean NOT NULL DEFAULT false,
        records text COLLATE "C" NOT NULL DEFAULT ''
    )
    """,
    "CREATE INDEX operator_actions_by_transaction ON operator_actions (transaction_id, action_id)",
    # A rejected action does not use up its idempotency key.
    "CREATE UNIQUE INDEX operator_actions_idempotency_key ON operator_actions (idempotency_key) WHERE NOT rejected",
    # Repeating a request that is rejected with the same code adds no row.
    """
    CREATE UNIQUE INDEX operator_actions_rejected ON operator_actions (idempotency_key, fingerprint, outcome)
     WHERE rejected
    """,
)


def upgrade() -> None:
    """Run the statements in order."""
    for statement in STATEMENTS:
        op.execute(statement)
