"""The tables of the transactional outbox and the inbox.

A sender has `outbox` and `outbox_streams`, a reader `inbox`, `deferred_messages` and `message_actions`.
"""

OUTBOX_DDL = (
    # `number` is the event's place in its stream, given by the relay once the row is committed.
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
    # The last number given in each stream, and up to which every reader has read. `writer` tells this table from
    # another one that wrote streams of the same names to the same broker before.
    """
    CREATE TABLE outbox_streams (
        stream text COLLATE "C" PRIMARY KEY,
        last_number bigint NOT NULL DEFAULT 0,
        consumed_up_to bigint NOT NULL DEFAULT 0 CHECK (consumed_up_to <= last_number),
        writer text COLLATE "C" NOT NULL DEFAULT gen_random_uuid()::text
    ) WITH (fillfactor = 50)
    """,
    # Numbers what is committed and has no number yet, the oldest first, so many at most; how many that were.
    #
    # VOLATILE is part of the promise: each statement sees what was committed before it began. So what is numbered here
    # was read after the streams were locked, and nobody else gives the same numbers.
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
    # Numbers, then answers what comes next in each stream, behind one number and up to another: one question a round.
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
    # How far each group has read each stream: moved in the transaction of the effects, so each is had once.
    """
    CREATE TABLE inbox (
        consumer_group text COLLATE "C" NOT NULL,
        stream text COLLATE "C" NOT NULL,
        number bigint NOT NULL DEFAULT 0,
        PRIMARY KEY (consumer_group, stream)
    ) WITH (fillfactor = 50)
    """,
    # Messages that could not be applied with the others, and those behind them on the same subject, in order of
    # `message_id`. They are tried again one by one; a parked one waits for an operator.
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
    # What operators did to parked messages. A message that was skipped is kept here.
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
