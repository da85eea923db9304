"""The PostgreSQL schema of the transactional outbox, the inbox and the dead letter queue.

A publisher has `outbox` and `outbox_streams`. A consumer has `inbox`, `deferred_messages` and `message_actions`.
"""

OUTBOX_DDL = (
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
)

INBOX_DDL = (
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
)
