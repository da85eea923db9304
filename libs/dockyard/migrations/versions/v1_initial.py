"""Create the framework's tables and functions in the schema `dockyard`."""

from alembic import op

revision = "v1_initial"
down_revision = None

# See `dockyard.db.roles`, which withholds privileges on each table that has the first trigger. The triggers also stop
# changes that PostgreSQL makes with the owner's privileges: through a view, a parent table or a cascading foreign key.
APPEND_ONLY = (
    """
    CREATE FUNCTION dockyard.refuse_change() RETURNS trigger LANGUAGE plpgsql
    SET search_path = pg_catalog, pg_temp AS $$
    BEGIN
        IF pg_has_role(session_user, (SELECT relowner FROM pg_class WHERE oid = TG_RELID), 'MEMBER')
           OR TG_OP = 'UPDATE' AND to_jsonb(NEW) - TG_ARGV = to_jsonb(OLD) - TG_ARGV THEN
            RETURN CASE TG_OP WHEN 'DELETE' THEN OLD ELSE NEW END;
        END IF;
        RAISE insufficient_privilege USING MESSAGE = format('table %I is append-only', TG_TABLE_NAME);
    END
    $$
    """,
    """
    CREATE PROCEDURE dockyard.make_append_only(target regclass, updatable text[] DEFAULT '{}') LANGUAGE plpgsql AS $$
    BEGIN
        -- Fails if a column does not exist.
        EXECUTE format('SELECT %s FROM %s LIMIT 0',
                       (SELECT string_agg(quote_ident(name), ', ') FROM unnest(updatable) AS name), target);
        EXECUTE format('CREATE OR REPLACE TRIGGER dockyard_append_only BEFORE UPDATE OR DELETE ON %s'
                       ' FOR EACH ROW EXECUTE FUNCTION dockyard.refuse_change(%s)',
                       target, (SELECT string_agg(quote_literal(name), ', ') FROM unnest(updatable) AS name));
        EXECUTE format('CREATE OR REPLACE TRIGGER dockyard_no_truncate BEFORE TRUNCATE ON %s'
                       ' EXECUTE FUNCTION dockyard.refuse_change()', target);
    END
    $$
    """,
)

MEMBERSHIP = (
    """
    CREATE TABLE dockyard.replica_leases (
        token bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
        process text COLLATE "C" NOT NULL,
        expires_at timestamptz NOT NULL
    ) WITH (fillfactor = 50)
    """,
    # See `dockyard.service.stored_names`. The release that started last has the current names.
    """
    CREATE TABLE dockyard.stored_names (
        kind text COLLATE "C" NOT NULL,
        name text COLLATE "C" NOT NULL,
        is_current boolean NOT NULL,
        PRIMARY KEY (kind, name)
    )
    """,
)

MESSAGING = (
    # `number` is the event's position in its stream. The relay assigns it after the row is committed.
    """
    CREATE TABLE dockyard.outbox (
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
        ttl_ms bigint NOT NULL DEFAULT 0,
        written_at timestamptz NOT NULL DEFAULT now()
    )
    """,
    "CREATE INDEX outbox_unnumbered ON dockyard.outbox (sequence) WHERE number IS NULL",
    "CREATE UNIQUE INDEX outbox_by_stream_number ON dockyard.outbox (stream, number) WHERE number IS NOT NULL",
    # Per stream: the last number assigned, and the offset that every consumer group has reached. `writer` distinguishes
    # this outbox from an earlier one that published streams of the same names to the same broker. The last
    # two columns have the newest shift of the stream's numbers. See `dockyard.messaging.relay`.
    """
    CREATE TABLE dockyard.outbox_streams (
        stream text COLLATE "C" PRIMARY KEY,
        last_number bigint NOT NULL DEFAULT 0,
        consumed_up_to bigint NOT NULL DEFAULT 0 CHECK (consumed_up_to <= last_number),
        writer text COLLATE "C" NOT NULL DEFAULT gen_random_uuid()::text,
        shift_upto bigint NOT NULL DEFAULT 0,
        shift_by bigint NOT NULL DEFAULT 0
    ) WITH (fillfactor = 50)
    """,
    # Numbers up to `max_rows` committed events, oldest first, and returns their count.
    #
    # VOLATILE is required: it gives each statement a new snapshot. The events are thus read after the streams are
    # locked, so concurrent relays never assign the same number twice.
    #
    # A function's plans last as long as the connection, so each one that reads a growing table sets `plan_cache_mode`
    # (ADR 20). The plan of a query without parameters is cached even so, and must therefore use an index.
    """
    CREATE FUNCTION dockyard.assign_outbox_numbers(max_rows int) RETURNS bigint LANGUAGE plpgsql VOLATILE
    SET plan_cache_mode = force_custom_plan SET enable_seqscan = off AS $$
    DECLARE
        given bigint;
        sequences bigint[];
        numbers bigint[];
    BEGIN
        IF NOT EXISTS (SELECT FROM dockyard.outbox WHERE number IS NULL) THEN
            RETURN 0;
        END IF;
        PERFORM FROM dockyard.outbox_streams ORDER BY stream FOR UPDATE;
        SELECT array_agg(sequence), array_agg(last_number + place) INTO sequences, numbers
          FROM (SELECT sequence, stream, row_number() OVER (PARTITION BY stream ORDER BY sequence) AS place
                  FROM (SELECT sequence, stream FROM dockyard.outbox
                         WHERE number IS NULL ORDER BY sequence LIMIT max_rows) AS oldest) AS fresh
          JOIN dockyard.outbox_streams USING (stream);
        -- Not a join, which may read the whole outbox if its statistics say that it is empty.
        WITH numbered AS (
            UPDATE dockyard.outbox SET number = numbers[array_position(sequences, sequence)]
             WHERE sequence = ANY(sequences)
            RETURNING outbox.stream, outbox.number
        ), moved AS (
            UPDATE dockyard.outbox_streams AS at SET last_number = newest.number
              FROM (SELECT stream, max(number) AS number FROM numbered GROUP BY stream) AS newest
             WHERE at.stream = newest.stream
        )
        SELECT count(*) INTO given FROM numbered;
        RETURN given;
    END
    $$
    """,
    # Numbers new events, then returns each stream's events in the range (after, upto], in a single round trip.
    # OFFSET keeps one lookup for each stream. A join may read the whole table if its statistics say that it is empty.
    """
    CREATE FUNCTION dockyard.next_outbox_batch(max_rows int, streams text[], afters bigint[], uptos bigint[])
    RETURNS SETOF dockyard.outbox LANGUAGE plpgsql VOLATILE SET plan_cache_mode = force_custom_plan AS $$
    BEGIN
        PERFORM dockyard.assign_outbox_numbers(max_rows);
        RETURN QUERY
            SELECT event.* FROM unnest(streams, afters, uptos) AS next (stream, after, upto), LATERAL (
                SELECT * FROM dockyard.outbox
                 WHERE outbox.stream = next.stream AND outbox.number > next.after AND outbox.number <= next.upto
                OFFSET 0) AS event
             ORDER BY event.stream COLLATE "C", event.number;
    END
    $$
    """,
    # Each group's offset in each stream. It is updated in the handler's transaction, so an event takes effect once.
    """
    CREATE TABLE dockyard.inbox (
        consumer_group text COLLATE "C" NOT NULL,
        stream text COLLATE "C" NOT NULL,
        number bigint NOT NULL DEFAULT 0,
        PRIMARY KEY (consumer_group, stream)
    ) WITH (fillfactor = 50)
    """,
    # When the subscriber of a kind of job last handled an event of a type. See `dockyard.messaging.queue_lag`.
    """
    CREATE TABLE dockyard.queue_progress (
        kind text COLLATE "C" NOT NULL,
        type text COLLATE "C" NOT NULL,
        handled_at timestamptz NOT NULL,
        PRIMARY KEY (kind, type)
    )
    """,
    # The audit log of operator actions on dead letters. It is never purged, so it has no message's payload.
    """
    CREATE TABLE dockyard.message_actions (
        action_id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
        action_type text COLLATE "C" NOT NULL CHECK (action_type IN ('retry', 'skip', 'took-effect', 'no-effect')),
        operator text COLLATE "C" NOT NULL CHECK (operator <> ''),
        justification text COLLATE "C" NOT NULL CHECK (justification <> ''),
        evidence text COLLATE "C" NOT NULL CHECK (evidence <> '' OR action_type <> 'skip'),
        at timestamptz NOT NULL DEFAULT now(),
        message jsonb NOT NULL
    )
    """,
    "CALL dockyard.make_append_only('dockyard.message_actions')",
)

JOBS = (
    # See `dockyard.jobs.table`. `scheduled_at` is when a job was first due. `due_at` is when it may next be claimed, or
    # NULL behind another job of its key. `open_attempts` began and have not ended. `parked` marks a dead letter.
    """
    CREATE TABLE dockyard.jobs (
        id bigint GENERATED BY DEFAULT AS IDENTITY PRIMARY KEY,
        kind text COLLATE "C" NOT NULL,
        key text COLLATE "C" NOT NULL,
        data bytea NOT NULL DEFAULT '',
        attributes jsonb NOT NULL DEFAULT '{}',
        traceparent text COLLATE "C" NOT NULL DEFAULT '',
        scheduled_at timestamptz NOT NULL DEFAULT now(),
        due_at timestamptz DEFAULT now(),
        attempt int NOT NULL DEFAULT 0,
        open_attempts int NOT NULL DEFAULT 0,
        failures int NOT NULL DEFAULT 0,
        failing_since timestamptz,
        error text COLLATE "C" NOT NULL DEFAULT '',
        parked boolean NOT NULL DEFAULT false,
        added_at timestamptz NOT NULL DEFAULT statement_timestamp()
    )
    """,
    "CREATE INDEX jobs_by_key ON dockyard.jobs (kind, key, id)",
    "CREATE UNIQUE INDEX jobs_first_of_key ON dockyard.jobs (kind, key) WHERE due_at IS NOT NULL",
    """
    CREATE INDEX jobs_to_claim ON dockyard.jobs (kind, (failing_since IS NOT NULL), due_at, id)
     WHERE due_at IS NOT NULL AND NOT parked
    """,
    "CREATE INDEX jobs_suspects ON dockyard.jobs (due_at) WHERE open_attempts >= 2",
    "CREATE INDEX jobs_by_schedule ON dockyard.jobs (scheduled_at, id)",
    # See `dockyard.jobs.suspects`.
    'CREATE TABLE dockyard.interruptions (work text COLLATE "C" PRIMARY KEY, count int NOT NULL)',
    # By how much a test has advanced the time. See `dockyard.testing.deadlines`.
    "CREATE TABLE dockyard.time_offset (seconds float8 NOT NULL)",
)

EVENT_SOURCING = (
    """
    CREATE TABLE dockyard.event_streams (
        stream_id text COLLATE "C" NOT NULL,
        version int NOT NULL,
        stream_type text COLLATE "C" NOT NULL,
        PRIMARY KEY (stream_id, stream_type)
    ) WITH (fillfactor = 70)
    """,
    """
    CREATE TABLE dockyard.events (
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
    "CALL dockyard.make_append_only('dockyard.events')",
    # Events are immutable, even in a database whose only role owns the table.
    "REVOKE UPDATE, DELETE, TRUNCATE ON dockyard.events FROM CURRENT_USER",
    """
    CREATE TABLE dockyard.snapshots (
        stream_id text COLLATE "C" NOT NULL,
        stream_type text COLLATE "C" NOT NULL,
        version int NOT NULL,
        schema text COLLATE "C" NOT NULL,
        state json NOT NULL,
        PRIMARY KEY (stream_id, stream_type)
    )
    """,
    "CREATE UNIQUE INDEX events_by_sequence ON dockyard.events (sequence)",
    # See `dockyard.eventsourcing.position`. An advisory lock's key is a 16-bit tag, 17494, followed by a 48-bit
    # position. The tag prevents clashes with other locks.
    """
    CREATE FUNCTION dockyard.lock_event_watermark() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN
        PERFORM pg_advisory_xact_lock_shared(
            (17494::bigint << 48) + coalesce(pg_sequence_last_value('dockyard.events_sequence_seq'), 0));
        RETURN NULL;
    END
    $$
    """,
    """
    CREATE TRIGGER events_lock_watermark BEFORE INSERT ON dockyard.events
       FOR EACH STATEMENT EXECUTE FUNCTION dockyard.lock_event_watermark()
    """,
    # VOLATILE gives each of the two statements its own snapshot, so the locks are read after the sequence.
    """
    CREATE FUNCTION dockyard.settled_events(OUT settled bigint, OUT newest bigint) LANGUAGE plpgsql VOLATILE AS $$
    BEGIN
        newest := coalesce(pg_sequence_last_value('dockyard.events_sequence_seq'), 0);
        SELECT least(newest, min(((classid::bigint & 65535) << 32) + objid::bigint)) INTO settled
          FROM pg_locks
         WHERE locktype = 'advisory' AND objsubid = 1 AND classid::bigint >> 16 = 17494 AND granted
           AND database = (SELECT oid FROM pg_database WHERE datname = current_database());
    END
    $$
    """,
    # The projection that fills each table of a read model, and the last event position when it began to.
    """
    CREATE TABLE dockyard.projected_tables (
        name text COLLATE "C" PRIMARY KEY,
        projection text COLLATE "C" NOT NULL,
        declared_at bigint NOT NULL
    )
    """,
    # A rebuild copies these two tables into one schema with a read model's, so their indexes have a prefix.
    """
    CREATE TABLE dockyard.projections (
        name text COLLATE "C" CONSTRAINT dockyard_projections_pkey PRIMARY KEY,
        sequence bigint NOT NULL
    ) WITH (fillfactor = 50)
    """,
    """
    CREATE TABLE dockyard.quarantined_streams (
        projection text COLLATE "C" NOT NULL,
        stream_id text COLLATE "C" NOT NULL,
        reason text COLLATE "C" NOT NULL,
        from_position bigint NOT NULL DEFAULT 0,
        attempts int NOT NULL DEFAULT 1,
        since timestamptz NOT NULL DEFAULT now(),
        retry_at timestamptz NOT NULL,
        CONSTRAINT dockyard_quarantined_streams_pkey PRIMARY KEY (projection, stream_id)
    )
    """,
)

PERSONAL_DATA = (
    # The values of the marked fields of events. `value` is NULL once it has been erased, which was before `erased_at`.
    """
    CREATE TABLE dockyard.personal_data (
        sequence bigint NOT NULL,
        subject text COLLATE "C" NOT NULL,
        path text[] COLLATE "C" NOT NULL,
        value jsonb,
        erased_at timestamptz,
        PRIMARY KEY (sequence, subject, path)
    )
    """,
    "CREATE INDEX personal_data_by_subject ON dockyard.personal_data (subject, sequence)",
    # A row can fill a null or hide a value, but not replace one. As a function, this adds no planning to a statement.
    """
    CREATE FUNCTION dockyard.with_personal_data(event bigint, data jsonb) RETURNS jsonb LANGUAGE plpgsql STABLE
    SET plan_cache_mode = force_generic_plan SET enable_seqscan = off AS $$
    DECLARE
        field record;
    BEGIN
        FOR field IN SELECT path, value FROM dockyard.personal_data WHERE sequence = event LOOP
            IF field.value IS NULL OR data #> field.path = 'null' THEN
                data := jsonb_set(data, field.path, coalesce(field.value, 'null'), false);
            END IF;
        END LOOP;
        RETURN data;
    END $$
    """,
    # See `dockyard.erasure.older_data`.
    """
    CREATE TABLE dockyard.personal_data_searches (marks text COLLATE "C" PRIMARY KEY, reached text COLLATE "C" NOT NULL)
    """,
)

# The schema changes of `dockyard.eventsourcing.rebuild`, which the service's role may not make itself. The function
# runs as the owner. It therefore takes no SQL from its caller, and accepts only tables that the caller could empty and
# fill anyway. `bookkeeping` tables are copied like `tables`, under the prefix `dockyard_`, and not swapped.
REBUILDS = (
    """
    CREATE FUNCTION dockyard.run_rebuild_step(
        step text, projection text, tables regclass[], bookkeeping regclass[], run text)
    RETURNS void LANGUAGE plpgsql STRICT SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
    DECLARE
        workspace name := 'rebuilding_' || projection;
        copies text;
        commands text[];
        command text;
        shape text;
        refused text;
    BEGIN
        SELECT string_agg(coalesce(wanted::text, 'NULL'), ', ') INTO refused
          FROM unnest(tables || bookkeeping) AS wanted
         WHERE NOT EXISTS (
            SELECT FROM pg_class WHERE oid = wanted AND relkind = 'r' AND NOT relrowsecurity
               AND has_table_privilege(session_user, oid, 'INSERT') AND has_table_privilege(session_user, oid, 'DELETE')
               AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = wanted AND tgname = 'dockyard_append_only')
               AND NOT EXISTS (SELECT FROM pg_inherits WHERE wanted IN (inhrelid, inhparent)));
        IF refused IS NOT NULL OR cardinality(tables) = 0 THEN
            RAISE insufficient_privilege USING MESSAGE = format(
                'cannot replace %s: a table must be writable, and not append-only, partitioned or under row security',
                coalesce(refused, 'nothing'));
        END IF;

        -- Empty copies with the same storage options, constraints, index names and grants. A foreign key refers to the
        -- copy of its target, if there is one.
        WITH serving AS (
            SELECT *, oid::regclass AS live,
                   format('%I.%I', workspace,
                          CASE WHEN oid = ANY(tables) THEN '' ELSE 'dockyard_' END || relname) AS copy
              FROM pg_class WHERE oid = ANY(tables || bookkeeping)
        ), statements (place, statement) AS (
            SELECT 1, format('CREATE TABLE %s (LIKE %s INCLUDING ALL EXCLUDING INDEXES)%s', copy, live,
                             ' WITH (' || array_to_string(reloptions, ', ') || ')')
              FROM serving
             UNION ALL
            SELECT 2, format('ALTER TABLE %s ADD CONSTRAINT %I %s', copy, conname, pg_get_constraintdef(rule.oid))
              FROM serving JOIN pg_constraint AS rule ON conrelid = serving.oid AND contype IN ('p', 'u', 'x')
             UNION ALL
            SELECT 3, replace(pg_get_indexdef(indexrelid), format(' ON %s USING ', live), format(' ON %s USING ', copy))
              FROM serving JOIN pg_index ON indrelid = serving.oid
             WHERE NOT EXISTS (SELECT FROM pg_constraint WHERE conindid = indexrelid AND contype <> 'f')
             UNION ALL
            SELECT 4, format('ALTER TABLE %s ADD CONSTRAINT %I %s', serving.copy, conname,
                             replace(pg_get_constraintdef(rule.oid), format('REFERENCES %s(', target.live),
                                     format('REFERENCES %s(', target.copy)))
              FROM serving JOIN pg_constraint AS rule ON conrelid = serving.oid AND contype = 'f'
              LEFT JOIN serving AS target ON target.oid = confrelid
             UNION ALL
            SELECT 5, format('GRANT %s ON %s TO %s', privilege_type, copy,
                             CASE grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(grantee)) END)
              FROM serving, aclexplode(relacl) WHERE grantee <> relowner
        )
        SELECT ARRAY(SELECT statement FROM statements ORDER BY place, statement),
               (SELECT string_agg(copy, ', ') FROM serving WHERE oid = ANY(tables)),
               (SELECT string_agg(attname || ' ' || format_type(atttypid, atttypmod), ', ' ORDER BY copy, attnum)
                  FROM serving JOIN pg_attribute ON attrelid = serving.oid WHERE attnum > 0 AND NOT attisdropped)
          INTO commands, copies, shape;
        shape := shape || commands::text;

        IF step = 'discard' THEN
            commands := ARRAY[format('DROP SCHEMA IF EXISTS %I CASCADE', workspace)];
        ELSIF shape IS DISTINCT FROM obj_description(to_regnamespace(quote_ident(workspace)), 'pg_namespace') THEN
            IF step <> 'prepare' THEN
                RAISE invalid_schema_name USING MESSAGE = 'the rebuild has ended, or its tables have changed';
            END IF;
            commands := ARRAY[
                format('DROP SCHEMA IF EXISTS %I CASCADE', workspace),
                format('CREATE SCHEMA %I', workspace),
                format('COMMENT ON SCHEMA %I IS %L', workspace, shape),
                format('CREATE TABLE %I.rebuild_run (run text, last_progress_at timestamptz)', workspace),
                format('GRANT USAGE ON SCHEMA %I TO SESSION_USER', workspace),
                format('GRANT SELECT, INSERT, DELETE ON %I.rebuild_run TO SESSION_USER', workspace)
            ] || commands;
        ELSIF step = 'analyze' THEN
            commands := ARRAY['ANALYZE ' || copies];
        ELSIF step = 'swap' THEN
            -- A copy shares the sequence of a `serial` column, which must outlive the live table.
            WITH serials AS (
                SELECT pg_get_serial_sequence(live::text, attname) AS sequence, format('%s.%I', live, attname) AS owner
                  FROM unnest(tables) AS live JOIN pg_attribute ON attrelid = live AND atthasdef
            ), statements (place, statement) AS (
                -- Lock before the timeout is shortened: autovacuum takes a second to yield a new table. The timeout
                -- limits how long queries queue behind the swap.
                VALUES (1, 'LOCK TABLE ' || copies), (2, 'SET LOCAL lock_timeout = 50'),
                       (4, 'DROP TABLE ' || array_to_string(tables, ', ')),
                       (8, format('COMMENT ON TABLE %s IS %L', tables[1], run)),
                       (9, format('DROP SCHEMA %I CASCADE', workspace))
                 UNION ALL
                SELECT 3, format('ALTER SEQUENCE %s OWNED BY NONE', sequence) FROM serials WHERE sequence IS NOT NULL
                 UNION ALL
                SELECT 5, format('ALTER TABLE %I.%I SET SCHEMA %s', workspace, relname, relnamespace::regnamespace)
                  FROM pg_class WHERE oid = ANY(tables)
                 UNION ALL
                SELECT 6, format('ALTER SEQUENCE %s OWNED BY %s', sequence, owner)
                  FROM serials WHERE sequence IS NOT NULL
                 UNION ALL
                SELECT 7, pg_get_triggerdef(oid) FROM pg_trigger
                 WHERE tgrelid = ANY(tables) AND NOT tgisinternal AND tgenabled <> 'D'
            )
            SELECT array_agg(statement ORDER BY place) INTO commands FROM statements;
        ELSE
            RETURN;
        END IF;
        FOREACH command IN ARRAY commands LOOP
            EXECUTE command;
        END LOOP;
    END
    $$
    """,
)

PARTICIPANTS = (
    """
    CREATE TABLE dockyard.barrier (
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
    "CREATE INDEX barrier_keys_by_age ON dockyard.barrier (created_at) WHERE transaction_id LIKE 'key:%'",
    # The rows of transactions whose id is in the range (after, upto] may have been purged.
    """
    CREATE TABLE dockyard.barrier_purge_watermark (
        after text COLLATE "C" PRIMARY KEY,
        upto text COLLATE "C" NOT NULL
    )
    """,
    # See `dockyard.participant.retention`. As a function, it adds no planning to the statement that claims a command.
    """
    CREATE FUNCTION dockyard.barrier_has_exemption(id text) RETURNS boolean LANGUAGE plpgsql STABLE
    SET plan_cache_mode = force_custom_plan AS $$
    BEGIN
        RETURN EXISTS (SELECT FROM dockyard.barrier WHERE transaction_id = id COLLATE "C" AND step = '');
    END $$
    """,
    # See `dockyard.participant.holds`.
    """
    CREATE TABLE dockyard.holds (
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
    "CREATE INDEX holds_by_expiry ON dockyard.holds (expires_at)",
    """
    CREATE TABLE dockyard.external_calls (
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
        -- The attempts that have begun, and are not known to have had no effect.
        attempts_in_doubt int NOT NULL DEFAULT 1,
        created_at timestamptz NOT NULL DEFAULT now(),
        -- These four columns are NULL unless the call is pending.
        pending_since timestamptz,
        pending_until timestamptz,
        pending_message text COLLATE "C",
        pending_details bytea,
        reference text COLLATE "C" NOT NULL DEFAULT '',
        refreshes bigint NOT NULL DEFAULT 0,
        -- The job that finishes the call. It has the due time, the counted failures and the last error.
        job_id bigint NOT NULL DEFAULT nextval('dockyard.jobs_id_seq'),
        failed_at timestamptz,
        -- No attempt begins before this time, which the outside system has named.
        throttled_until timestamptz,
        -- The attempts that have begun and not ended, and when the last one began.
        open_attempts int NOT NULL DEFAULT 0,
        attempted_at timestamptz NOT NULL DEFAULT now(),
        -- When the first attempt with the current idempotency key began. `restarts` is part of that key.
        first_attempted_at timestamptz,
        restarts int NOT NULL DEFAULT 0,
        PRIMARY KEY (transaction_id, step, operation)
    )
    """,
)

CHOREOGRAPHIES = (
    """
    CREATE TABLE dockyard.deferred_events (
        transaction_id text COLLATE "C" NOT NULL,
        step text COLLATE "C" NOT NULL,
        operation text COLLATE "C" NOT NULL CHECK (operation IN ('do', 'undo')),
        cause text COLLATE "C" NOT NULL,
        data bytea NOT NULL,
        traceparent text COLLATE "C" NOT NULL,
        ttl_ms bigint NOT NULL DEFAULT 0,
        deferred_at timestamptz NOT NULL DEFAULT now(),
        PRIMARY KEY (transaction_id, step, operation)
    )
    """,
    # `waits_for` and `wait_ended_by` apply while the status is 'waiting'. `failure_code` is set by an abort or the end.
    """
    CREATE TABLE dockyard.tracked_choreographies (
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
        outcome text COLLATE "C" NOT NULL DEFAULT '' CHECK (outcome IN ('', 'completed', 'compensated'))
    ) WITH (fillfactor = 70)
    """,
    """
    CREATE INDEX tracked_choreographies_unfinished ON dockyard.tracked_choreographies (status, transaction_id)
     WHERE status <> 'ended'
    """,
    """
    CREATE INDEX tracked_choreographies_ended ON dockyard.tracked_choreographies (last_progress_at)
     WHERE status = 'ended'
    """,
    # The participants' events that the service has consumed, and each parking.
    """
    CREATE TABLE dockyard.choreography_events (
        transaction_id text COLLATE "C" NOT NULL,
        number bigint GENERATED ALWAYS AS IDENTITY,
        at timestamptz NOT NULL,
        event text COLLATE "C" NOT NULL,
        detail text COLLATE "C" NOT NULL,
        PRIMARY KEY (transaction_id, number)
    )
    """,
)

COORDINATORS = (
    # The only row has the time at which a replica last reached all of its participants.
    "CREATE TABLE dockyard.coordinator_heartbeat (at timestamptz NOT NULL)",
    "INSERT INTO dockyard.coordinator_heartbeat VALUES ('-infinity')",
    # The steps of each version. A saga's `steps_hash` ties it to the steps that it started with.
    """
    CREATE TABLE dockyard.saga_versions (
        saga text COLLATE "C" NOT NULL,
        version int NOT NULL,
        steps_hash text COLLATE "C" NOT NULL,
        steps jsonb NOT NULL,
        PRIMARY KEY (saga, version, steps_hash)
    )
    """,
    'CREATE TABLE dockyard.saga_releases (versions_hash text COLLATE "C" PRIMARY KEY)',
    """
    CREATE TABLE dockyard.sagas (
        saga_id text COLLATE "C" PRIMARY KEY,
        saga text COLLATE "C" NOT NULL,
        version int NOT NULL,
        status text COLLATE "C" NOT NULL DEFAULT 'running'
            CHECK (status IN ('running', 'waiting', 'compensating', 'parked', 'ended')),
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
        abort_message text COLLATE "C" NOT NULL DEFAULT '',
        steps_hash text COLLATE "C" NOT NULL DEFAULT '',
        wake_at timestamptz,
        woke_at timestamptz,
        is_urgent boolean NOT NULL DEFAULT false,
        should_resume boolean NOT NULL DEFAULT false,
        business_key text COLLATE "C" NOT NULL DEFAULT '',
        -- Sagas with the same `turn` run one after another. `queued_as` is the place of one that has not got its turn.
        turn text COLLATE "C",
        queued_as bigint
    ) WITH (fillfactor = 70)
    """,
    "CREATE INDEX sagas_unfinished ON dockyard.sagas (saga_id) WHERE status IN ('running', 'compensating')",
    """
    CREATE INDEX sagas_runnable ON dockyard.sagas (saga, is_urgent, coalesce(wake_at, '-infinity'))
     WHERE status IN ('running', 'compensating', 'waiting') AND queued_as IS NULL
    """,
    "CREATE INDEX sagas_by_business_key ON dockyard.sagas (business_key, saga_id) WHERE business_key <> ''",
    "CREATE SEQUENCE dockyard.saga_queue",
    """
    CREATE INDEX sagas_by_turn ON dockyard.sagas (turn, queued_as NULLS FIRST, saga_id)
     WHERE turn IS NOT NULL AND status <> 'ended'
    """,
    # Gives each turn to its first unfinished saga, and to those whose ids extend that one's. VOLATILE makes the update
    # see what the previous holder of the lock has written. A saga whose row is locked keeps its place.
    """
    CREATE FUNCTION dockyard.pass_saga_turns(turns text[]) RETURNS void LANGUAGE plpgsql VOLATILE AS $$
    BEGIN
        IF turns IS NULL THEN
            turns := ARRAY(SELECT DISTINCT turn FROM dockyard.sagas
                            WHERE turn IS NOT NULL AND status <> 'ended' AND queued_as IS NOT NULL);
        END IF;
        PERFORM pg_advisory_xact_lock(hashtext('saga turns'), 0);
        UPDATE dockyard.sagas SET queued_as = NULL, woke_at = now(), updated_at = now()
         WHERE saga_id = ANY(ARRAY(
            SELECT queued.saga_id FROM unnest(turns) AS wanted, LATERAL (
                SELECT saga_id AS id FROM dockyard.sagas
                 WHERE turn = wanted COLLATE "C" AND status <> 'ended'
                 ORDER BY queued_as NULLS FIRST, saga_id LIMIT 1) AS first,
            LATERAL (
                SELECT saga_id FROM dockyard.sagas
                 WHERE saga_id >= first.id AND saga_id < first.id || '0'
                   AND starts_with(saga_id || '/', first.id || '/')
                   AND queued_as IS NOT NULL AND turn || '' = wanted COLLATE "C"
                   FOR NO KEY UPDATE SKIP LOCKED) AS queued));
    END
    $$
    """,
    "CREATE INDEX sagas_parked ON dockyard.sagas (updated_at) WHERE status = 'parked'",
    "CREATE INDEX sagas_parked_by_id ON dockyard.sagas (saga_id) WHERE status = 'parked'",
    "CREATE INDEX sagas_waiting ON dockyard.sagas (wake_at) WHERE status = 'waiting'",
    "CREATE INDEX sagas_waiting_by_id ON dockyard.sagas (saga_id) WHERE status = 'waiting'",
    # `deadline` is NULL until the saga reaches the step. `outcome` is set once, by a signal or by the timeout.
    """
    CREATE TABLE dockyard.saga_waits (
        saga_id text COLLATE "C" NOT NULL,
        step text COLLATE "C" NOT NULL,
        deadline timestamptz,
        outcome text COLLATE "C" NOT NULL DEFAULT '' CHECK (outcome IN ('', 'signal', 'timeout')),
        signal jsonb,
        PRIMARY KEY (saga_id, step)
    )
    """,
    """
    CREATE TABLE dockyard.saga_log (
        saga_id text COLLATE "C" NOT NULL,
        seq int NOT NULL,
        at timestamptz NOT NULL,
        entry jsonb NOT NULL,
        PRIMARY KEY (saga_id, seq)
    )
    """,
    """
    CREATE TABLE dockyard.operator_actions (
        action_id text COLLATE "C" PRIMARY KEY,
        idempotency_key text COLLATE "C" NOT NULL,
        fingerprint bytea NOT NULL,
        transaction_id text COLLATE "C" NOT NULL,
        action_type text COLLATE "C" NOT NULL CHECK (action_type IN ('retry', 'skip', 'compensate', 'close', 'signal')),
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
    "CALL dockyard.make_append_only('dockyard.operator_actions')",
    "CREATE INDEX operator_actions_by_transaction ON dockyard.operator_actions (transaction_id, action_id)",
    # A rejected action does not use up its idempotency key.
    """
    CREATE UNIQUE INDEX operator_actions_idempotency_key ON dockyard.operator_actions (idempotency_key)
     WHERE NOT rejected
    """,
    # Repeating a request that is rejected with the same code adds no row.
    """
    CREATE UNIQUE INDEX operator_actions_rejected ON dockyard.operator_actions (idempotency_key, fingerprint, outcome)
     WHERE rejected
    """,
)


def upgrade() -> None:
    """Run the statements in order."""
    parts = (APPEND_ONLY, MEMBERSHIP, MESSAGING, JOBS, EVENT_SOURCING, PERSONAL_DATA, REBUILDS)
    for statements in (*parts, PARTICIPANTS, CHOREOGRAPHIES, COORDINATORS):
        for statement in statements:
            op.execute(statement)
