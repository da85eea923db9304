"""Add what erasure, parked calls to outside systems and a separate owner of the tables need."""

from alembic import op

revision = "v6"
down_revision = "v5"

PERSONAL_DATA = (
    # The values of the marked fields of events. `value` is NULL once it has been erased, which was before `erased_at`.
    """
    CREATE TABLE personal_data (
        sequence bigint NOT NULL,
        subject text COLLATE "C" NOT NULL,
        path text[] COLLATE "C" NOT NULL,
        value jsonb,
        erased_at timestamptz,
        PRIMARY KEY (sequence, subject, path)
    )
    """,
    "CREATE INDEX personal_data_by_subject ON personal_data (subject, sequence)",
    # A row can fill a null or hide a value, but not replace one. As a function, this adds no planning to a statement.
    """
    CREATE FUNCTION with_personal_data(event bigint, data jsonb) RETURNS jsonb LANGUAGE plpgsql STABLE
    SET plan_cache_mode = force_generic_plan SET enable_seqscan = off AS $$
    DECLARE
        field record;
    BEGIN
        FOR field IN SELECT path, value FROM personal_data WHERE sequence = event LOOP
            IF field.value IS NULL OR data #> field.path = 'null' THEN
                data := jsonb_set(data, field.path, coalesce(field.value, 'null'), false);
            END IF;
        END LOOP;
        RETURN data;
    END $$
    """,
    # Earlier releases kept a copy of each retried or skipped message in this log, which is never purged.
    "UPDATE message_actions SET data = '', message = message - 'error'",
    # See `dockyard.erasure.older_data`.
    'CREATE TABLE personal_data_searches (marks text COLLATE "C" PRIMARY KEY, reached text COLLATE "C" NOT NULL)',
)

PARKED_CALLS = (
    # A call gets its id at its first failure, from the sequence of dead letters. `open_attempts` have begun and not
    # ended, and `attempted_at` is when the last one began. `restarts` is part of the idempotency key, and
    # `first_attempted_at` is when the first attempt with that key began.
    """
    ALTER TABLE external_calls
        ADD COLUMN call_id bigint,
        ADD COLUMN error text COLLATE "C" NOT NULL DEFAULT '',
        ADD COLUMN failures int NOT NULL DEFAULT 0,
        ADD COLUMN own_failures int NOT NULL DEFAULT 0,
        ADD COLUMN failing_since timestamptz,
        ADD COLUMN failed_at timestamptz,
        ADD COLUMN parked boolean NOT NULL DEFAULT false,
        ADD COLUMN open_attempts int NOT NULL DEFAULT 0,
        ADD COLUMN attempted_at timestamptz NOT NULL DEFAULT now(),
        ADD COLUMN first_attempted_at timestamptz,
        ADD COLUMN restarts int NOT NULL DEFAULT 0
    """,
    "CREATE INDEX external_calls_failed ON external_calls (call_id) WHERE call_id IS NOT NULL",
    """
    ALTER TABLE message_actions
        DROP CONSTRAINT message_actions_action_type_check,
        ADD CONSTRAINT message_actions_action_type_check
            CHECK (action_type IN ('retry', 'skip', 'took-effect', 'no-effect')) NOT VALID
    """,
    "ALTER TABLE sagas ADD COLUMN should_resume boolean NOT NULL DEFAULT false",
)

# See `dockyard.db.roles`, which withholds privileges on each table that has the first trigger. The triggers also stop
# changes that PostgreSQL makes with the owner's privileges: through a view, a parent table or a cascading foreign key.
APPEND_ONLY = (
    """
    CREATE FUNCTION refuse_change() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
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
    CREATE PROCEDURE make_append_only(target regclass, updatable text[] DEFAULT '{}') LANGUAGE plpgsql AS $$
    BEGIN
        -- Fails if a column does not exist.
        EXECUTE format('SELECT %s FROM %s LIMIT 0',
                       (SELECT string_agg(quote_ident(name), ', ') FROM unnest(updatable) AS name), target);
        EXECUTE format('CREATE OR REPLACE TRIGGER dockyard_append_only BEFORE UPDATE OR DELETE ON %s'
                       ' FOR EACH ROW EXECUTE FUNCTION refuse_change(%s)',
                       target, (SELECT string_agg(quote_literal(name), ', ') FROM unnest(updatable) AS name));
        EXECUTE format('CREATE OR REPLACE TRIGGER dockyard_no_truncate BEFORE TRUNCATE ON %s'
                       ' EXECUTE FUNCTION refuse_change()', target);
    END
    $$
    """,
    "CALL make_append_only('events')",
    "CALL make_append_only('operator_actions')",
    "CALL make_append_only('message_actions')",
)

# The schema changes of `dockyard.eventsourcing.rebuild`, which the service's role may not make itself. The function
# runs as the owner. It therefore takes no SQL from its caller, and accepts only tables that the caller could empty and
# fill anyway. `bookkeeping` tables are copied like `tables`, but not swapped.
REBUILDS = (
    """
    CREATE FUNCTION run_rebuild_step(step text, projection text, tables regclass[], bookkeeping regclass[], run text)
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
            SELECT *, oid::regclass AS live, format('%I.%I', workspace, relname) AS copy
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

        IF shape IS DISTINCT FROM obj_description(to_regnamespace(quote_ident(workspace)), 'pg_namespace') THEN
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

# The newest shift of a stream's numbers. See `dockyard.messaging.relay`.
STREAM_SHIFTS = (
    """
    ALTER TABLE outbox_streams
        ADD COLUMN shift_upto bigint NOT NULL DEFAULT 0, ADD COLUMN shift_by bigint NOT NULL DEFAULT 0
    """,
)


def upgrade() -> None:
    """Run the statements in order."""
    for statement in (*APPEND_ONLY, *REBUILDS, *STREAM_SHIFTS, *PERSONAL_DATA, *PARKED_CALLS):
        op.execute(statement)
