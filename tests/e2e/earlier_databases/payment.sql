SELECT pg_catalog.set_config('search_path', '', false);
CREATE FUNCTION public.assign_outbox_numbers(rows_max integer) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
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
    $$;
CREATE FUNCTION public.lock_event_watermark() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
    BEGIN
        PERFORM pg_advisory_xact_lock_shared((17494::bigint << 48) + coalesce(pg_sequence_last_value('events_sequence_seq'), 0));
        RETURN NULL;
    END
    $$;
CREATE TABLE public.outbox (
    sequence bigint NOT NULL,
    stream text NOT NULL COLLATE pg_catalog."C",
    number bigint,
    event_id text NOT NULL COLLATE pg_catalog."C",
    topic text NOT NULL COLLATE pg_catalog."C",
    type text NOT NULL COLLATE pg_catalog."C",
    source text NOT NULL COLLATE pg_catalog."C",
    subject text NOT NULL COLLATE pg_catalog."C",
    "time" timestamp with time zone NOT NULL,
    traceparent text NOT NULL COLLATE pg_catalog."C",
    data bytea NOT NULL,
    written_at timestamp with time zone DEFAULT now() NOT NULL
);
COMMENT ON TABLE public.outbox IS 'Managed by Dockyard';
CREATE FUNCTION public.next_outbox_batch(rows_max integer, streams text[], afters bigint[], uptos bigint[]) RETURNS SETOF public.outbox
    LANGUAGE plpgsql
    AS $$
    BEGIN
        PERFORM assign_outbox_numbers(rows_max);
        RETURN QUERY
            SELECT outbox.* FROM unnest(streams, afters, uptos) AS next (stream, after, upto)
              JOIN outbox ON outbox.stream = next.stream AND outbox.number > next.after AND outbox.number <= next.upto
             ORDER BY outbox.stream COLLATE "C", outbox.number;
    END
    $$;
CREATE FUNCTION public.settled_events(OUT settled bigint, OUT newest bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
    BEGIN
        newest := coalesce(pg_sequence_last_value('events_sequence_seq'), 0);
        SELECT least(newest, min(((classid::bigint & 65535) << 32) + objid::bigint)) INTO settled
          FROM pg_locks
         WHERE locktype = 'advisory' AND objsubid = 1 AND classid::bigint >> 16 = 17494 AND granted
           AND database = (SELECT oid FROM pg_database WHERE datname = current_database());
    END
    $$;
CREATE TABLE public.accounts (
    account_id text NOT NULL COLLATE pg_catalog."C",
    name text NOT NULL COLLATE pg_catalog."C",
    opened_at timestamp with time zone DEFAULT now() NOT NULL
);
CREATE TABLE public.alembic_version (
    version_num character varying(32) NOT NULL
);
COMMENT ON TABLE public.alembic_version IS 'oldest_code=v1';
CREATE TABLE public.barrier (
    transaction_id text NOT NULL COLLATE pg_catalog."C",
    step text NOT NULL COLLATE pg_catalog."C",
    operation text NOT NULL COLLATE pg_catalog."C",
    fingerprint bytea NOT NULL,
    result bytea,
    inserted_by text NOT NULL COLLATE pg_catalog."C",
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    mode text DEFAULT 'immediate'::text NOT NULL COLLATE pg_catalog."C",
    action text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    coordinator text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    CONSTRAINT barrier_inserted_by_check CHECK ((inserted_by = ANY (ARRAY['do'::text, 'undo'::text, 'confirm'::text]))),
    CONSTRAINT barrier_mode_check CHECK ((mode = ANY (ARRAY['immediate'::text, 'reserve'::text, 'prepare'::text]))),
    CONSTRAINT barrier_operation_check CHECK ((operation = ANY (ARRAY['do'::text, 'undo'::text, 'confirm'::text])))
)
WITH (fillfactor='70');
COMMENT ON TABLE public.barrier IS 'Managed by Dockyard';
CREATE TABLE public.barrier_purge_watermark (
    after text NOT NULL COLLATE pg_catalog."C",
    upto text NOT NULL COLLATE pg_catalog."C"
);
COMMENT ON TABLE public.barrier_purge_watermark IS 'Managed by Dockyard';
CREATE TABLE public.coordinator_heartbeat (
    at timestamp with time zone NOT NULL
);
COMMENT ON TABLE public.coordinator_heartbeat IS 'Managed by Dockyard';
CREATE TABLE public.deferred_events (
    transaction_id text NOT NULL COLLATE pg_catalog."C",
    step text NOT NULL COLLATE pg_catalog."C",
    operation text NOT NULL COLLATE pg_catalog."C",
    cause text NOT NULL COLLATE pg_catalog."C",
    data bytea NOT NULL,
    traceparent text NOT NULL COLLATE pg_catalog."C",
    deferred_at timestamp with time zone DEFAULT now() NOT NULL,
    CONSTRAINT deferred_events_operation_check CHECK ((operation = ANY (ARRAY['do'::text, 'undo'::text])))
);
COMMENT ON TABLE public.deferred_events IS 'Managed by Dockyard';
CREATE TABLE public.deferred_messages (
    message_id bigint NOT NULL,
    consumer_group text NOT NULL COLLATE pg_catalog."C",
    stream text NOT NULL COLLATE pg_catalog."C",
    number bigint NOT NULL,
    event_id text NOT NULL COLLATE pg_catalog."C",
    type text NOT NULL COLLATE pg_catalog."C",
    source text NOT NULL COLLATE pg_catalog."C",
    subject text NOT NULL COLLATE pg_catalog."C",
    "time" text NOT NULL COLLATE pg_catalog."C",
    traceparent text NOT NULL COLLATE pg_catalog."C",
    data bytea NOT NULL,
    error text NOT NULL COLLATE pg_catalog."C",
    failures integer DEFAULT 0 NOT NULL,
    parked boolean DEFAULT false NOT NULL,
    deferred_at timestamp with time zone DEFAULT now() NOT NULL
);
COMMENT ON TABLE public.deferred_messages IS 'Managed by Dockyard';
ALTER TABLE public.deferred_messages ALTER COLUMN message_id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.deferred_messages_message_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE public.dockyard_version (
    version_num character varying(32) NOT NULL
);
COMMENT ON TABLE public.dockyard_version IS 'oldest_code=v1';
CREATE TABLE public.event_streams (
    stream_id text NOT NULL COLLATE pg_catalog."C",
    version integer NOT NULL,
    stream_type text NOT NULL COLLATE pg_catalog."C"
)
WITH (fillfactor='70');
COMMENT ON TABLE public.event_streams IS 'Managed by Dockyard';
CREATE TABLE public.events (
    sequence bigint NOT NULL,
    stream_id text NOT NULL COLLATE pg_catalog."C",
    version integer NOT NULL,
    type text NOT NULL COLLATE pg_catalog."C",
    data jsonb NOT NULL,
    traceparent text NOT NULL COLLATE pg_catalog."C",
    recorded_at timestamp with time zone NOT NULL,
    stream_type text NOT NULL COLLATE pg_catalog."C",
    schema_version integer DEFAULT 1 NOT NULL
);
COMMENT ON TABLE public.events IS 'Managed by Dockyard';
ALTER TABLE public.events ALTER COLUMN sequence ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.events_sequence_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE public.external_calls (
    transaction_id text NOT NULL COLLATE pg_catalog."C",
    step text NOT NULL COLLATE pg_catalog."C",
    operation text NOT NULL COLLATE pg_catalog."C",
    action text NOT NULL COLLATE pg_catalog."C",
    mode text NOT NULL COLLATE pg_catalog."C",
    coordinator text NOT NULL COLLATE pg_catalog."C",
    hold_timeout_ms integer NOT NULL,
    fingerprint bytea NOT NULL,
    kind text COLLATE pg_catalog."C",
    argument bytea NOT NULL,
    attempted boolean NOT NULL,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    CONSTRAINT external_calls_operation_check CHECK ((operation = ANY (ARRAY['do'::text, 'undo'::text, 'confirm'::text])))
);
COMMENT ON TABLE public.external_calls IS 'Managed by Dockyard';
CREATE TABLE public.holds (
    transaction_id text NOT NULL COLLATE pg_catalog."C",
    step text NOT NULL COLLATE pg_catalog."C",
    action text NOT NULL COLLATE pg_catalog."C",
    coordinator text NOT NULL COLLATE pg_catalog."C",
    mode text NOT NULL COLLATE pg_catalog."C",
    fingerprint bytea NOT NULL,
    result bytea NOT NULL,
    expires_at timestamp with time zone NOT NULL,
    CONSTRAINT holds_mode_check CHECK ((mode = ANY (ARRAY['reserve'::text, 'prepare'::text])))
);
COMMENT ON TABLE public.holds IS 'Managed by Dockyard';
CREATE TABLE public.inbox (
    consumer_group text NOT NULL COLLATE pg_catalog."C",
    stream text NOT NULL COLLATE pg_catalog."C",
    number bigint DEFAULT 0 NOT NULL
)
WITH (fillfactor='50');
COMMENT ON TABLE public.inbox IS 'Managed by Dockyard';
CREATE TABLE public.message_actions (
    action_id bigint NOT NULL,
    action_type text NOT NULL COLLATE pg_catalog."C",
    operator text NOT NULL COLLATE pg_catalog."C",
    justification text NOT NULL COLLATE pg_catalog."C",
    evidence text NOT NULL COLLATE pg_catalog."C",
    at timestamp with time zone DEFAULT now() NOT NULL,
    message jsonb NOT NULL,
    data bytea NOT NULL,
    CONSTRAINT message_actions_action_type_check CHECK ((action_type = ANY (ARRAY['retry'::text, 'skip'::text]))),
    CONSTRAINT message_actions_check CHECK (((evidence <> ''::text) OR (action_type <> 'skip'::text))),
    CONSTRAINT message_actions_justification_check CHECK ((justification <> ''::text)),
    CONSTRAINT message_actions_operator_check CHECK ((operator <> ''::text))
);
COMMENT ON TABLE public.message_actions IS 'Managed by Dockyard';
ALTER TABLE public.message_actions ALTER COLUMN action_id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.message_actions_action_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE public.operator_actions (
    action_id text NOT NULL COLLATE pg_catalog."C",
    idempotency_key text NOT NULL COLLATE pg_catalog."C",
    fingerprint bytea NOT NULL,
    transaction_id text NOT NULL COLLATE pg_catalog."C",
    action_type text NOT NULL COLLATE pg_catalog."C",
    step text NOT NULL COLLATE pg_catalog."C",
    operator text NOT NULL COLLATE pg_catalog."C",
    justification text NOT NULL COLLATE pg_catalog."C",
    evidence text NOT NULL COLLATE pg_catalog."C",
    outcome text NOT NULL COLLATE pg_catalog."C",
    rejected boolean NOT NULL,
    at timestamp with time zone NOT NULL,
    forced boolean DEFAULT false NOT NULL,
    records text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    CONSTRAINT operator_actions_action_type_check CHECK ((action_type = ANY (ARRAY['retry'::text, 'skip'::text, 'compensate'::text, 'close'::text]))),
    CONSTRAINT operator_actions_check CHECK (((evidence <> ''::text) OR (action_type <> 'skip'::text))),
    CONSTRAINT operator_actions_justification_check CHECK ((justification <> ''::text)),
    CONSTRAINT operator_actions_operator_check CHECK ((operator <> ''::text))
);
COMMENT ON TABLE public.operator_actions IS 'Managed by Dockyard';
ALTER TABLE public.outbox ALTER COLUMN sequence ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.outbox_sequence_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE public.outbox_streams (
    stream text NOT NULL COLLATE pg_catalog."C",
    last_number bigint DEFAULT 0 NOT NULL,
    consumed_up_to bigint DEFAULT 0 NOT NULL,
    writer text DEFAULT (gen_random_uuid())::text NOT NULL COLLATE pg_catalog."C",
    CONSTRAINT outbox_streams_check CHECK ((consumed_up_to <= last_number))
)
WITH (fillfactor='50');
COMMENT ON TABLE public.outbox_streams IS 'Managed by Dockyard';
CREATE TABLE public.payments (
    payment_id text NOT NULL COLLATE pg_catalog."C",
    transaction_id text NOT NULL COLLATE pg_catalog."C",
    step text NOT NULL COLLATE pg_catalog."C",
    account_id text NOT NULL COLLATE pg_catalog."C",
    amount_minor bigint NOT NULL,
    currency text NOT NULL COLLATE pg_catalog."C",
    status text NOT NULL COLLATE pg_catalog."C",
    created_at timestamp with time zone NOT NULL,
    decline_code text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    provider_reference text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    CONSTRAINT payments_amount_minor_check CHECK ((amount_minor > 0)),
    CONSTRAINT payments_status_check CHECK ((status = ANY (ARRAY['charging'::text, 'authorising'::text, 'authorised'::text, 'capturing'::text, 'charged'::text, 'declined'::text, 'voiding'::text, 'voided'::text, 'refunding'::text, 'refunded'::text])))
)
WITH (fillfactor='70');
CREATE TABLE public.postings (
    posting_id bigint NOT NULL,
    entry_id text NOT NULL COLLATE pg_catalog."C",
    account text NOT NULL COLLATE pg_catalog."C",
    amount_minor bigint NOT NULL,
    currency text NOT NULL COLLATE pg_catalog."C",
    memo text NOT NULL COLLATE pg_catalog."C",
    payment_id text NOT NULL COLLATE pg_catalog."C",
    posted_at timestamp with time zone DEFAULT now() NOT NULL,
    CONSTRAINT postings_amount_minor_check CHECK ((amount_minor <> 0))
);
ALTER TABLE public.postings ALTER COLUMN posting_id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.postings_posting_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE public.projections (
    name text NOT NULL COLLATE pg_catalog."C",
    sequence bigint NOT NULL
)
WITH (fillfactor='50');
COMMENT ON TABLE public.projections IS 'Managed by Dockyard';
CREATE TABLE public.quarantined_streams (
    projection text NOT NULL COLLATE pg_catalog."C",
    stream_id text NOT NULL COLLATE pg_catalog."C",
    reason text NOT NULL COLLATE pg_catalog."C",
    from_position bigint DEFAULT 0 NOT NULL,
    attempts integer DEFAULT 1 NOT NULL,
    since timestamp with time zone DEFAULT now() NOT NULL,
    retry_at timestamp with time zone NOT NULL
);
COMMENT ON TABLE public.quarantined_streams IS 'Managed by Dockyard';
CREATE TABLE public.replica_leases (
    token bigint NOT NULL,
    process text NOT NULL COLLATE pg_catalog."C",
    expires_at timestamp with time zone NOT NULL
)
WITH (fillfactor='50');
COMMENT ON TABLE public.replica_leases IS 'Managed by Dockyard';
ALTER TABLE public.replica_leases ALTER COLUMN token ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.replica_leases_token_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE public.saga_log (
    saga_id text NOT NULL COLLATE pg_catalog."C",
    seq integer NOT NULL,
    at timestamp with time zone NOT NULL,
    entry jsonb NOT NULL
);
COMMENT ON TABLE public.saga_log IS 'Managed by Dockyard';
CREATE TABLE public.sagas (
    saga_id text NOT NULL COLLATE pg_catalog."C",
    saga text NOT NULL COLLATE pg_catalog."C",
    version integer NOT NULL,
    status text DEFAULT 'running'::text NOT NULL COLLATE pg_catalog."C",
    input jsonb NOT NULL,
    traceparent text NOT NULL COLLATE pg_catalog."C",
    started_at timestamp with time zone NOT NULL,
    updated_at timestamp with time zone NOT NULL,
    outcome text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    parked_reason text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    owner_token bigint DEFAULT 0 NOT NULL,
    sensitive text[] DEFAULT '{}'::text[] NOT NULL COLLATE pg_catalog."C",
    decision text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    abort_code text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    abort_message text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    CONSTRAINT sagas_decision_check CHECK ((decision = ANY (ARRAY[''::text, 'commit'::text, 'abort'::text]))),
    CONSTRAINT sagas_status_check CHECK ((status = ANY (ARRAY['running'::text, 'compensating'::text, 'parked'::text, 'ended'::text])))
)
WITH (fillfactor='70');
COMMENT ON TABLE public.sagas IS 'Managed by Dockyard';
CREATE TABLE public.snapshots (
    stream_id text NOT NULL COLLATE pg_catalog."C",
    stream_type text NOT NULL COLLATE pg_catalog."C",
    version integer NOT NULL,
    schema text NOT NULL COLLATE pg_catalog."C",
    state json NOT NULL
);
COMMENT ON TABLE public.snapshots IS 'Managed by Dockyard';
INSERT INTO public.alembic_version VALUES ('v1');
INSERT INTO public.barrier VALUES ('ord_01a2bfb912ab7471b8b5c5eb68239d0c', 'charge', 'do', '\x123516efcb2256fc6cb5b3e151bb4f2c4a669e83351e461b2cf262ce1d0bef3c', '\x7b227061796c6f6164223a224369527759586c664d6d55774d6a67344e44646c4d5459304e444e6a4d574e694d575532593245334d4463784e4451345a6a6753434169484a7849445256565347674e685a47456949324e6f587a417859544a695a6d49354d544d79597a63335a5749344e474577595449334d4759354f544e695a474d79227d', 'do', '2026-12-29 02:55:07.015786+00', 'immediate', 'charge', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfb9138d7067a1cb54915ffc21e4', 'charge', 'do', '\xeea056e6671bf3928b6d04cd05fee09eb3a6bbc03f6e4fd8a1d80e1b155657e7', '\x7b227061796c6f6164223a224369527759586c664f4449304e4467785a6a67314d6a4d345a54566d4e7a6b304e7a49784f544e6b4d7a55784d7a4e6c4d7a5153434169484a7849445256565347674e685a47456949324e6f587a417859544a695a6d49354d544e6c4f5464685a5441354f5749314d446b7a596a45774d475a694d444e6b227d', 'do', '2026-12-29 02:55:07.194769+00', 'immediate', 'charge', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfb914357a408ad9e159a9fe8505', 'charge', 'do', '\xa0236ef728d0458afcbb686c4c85e318ce0c12e80d110e639a9265096de5bc9c', '\x7b227061796c6f6164223a224369527759586c664d54566a5a574a6d4d4451344d6d49344f5449344d7a566b4d6a55314d324d355a6a686c5a5463794d6a4d53434169484a7849445256565347674e685a47456949324e6f587a417859544a695a6d49354d5451324d4463354d7a4a695a4455314e5463305a44466a4d6d45775a54526b227d', 'do', '2026-12-29 02:55:07.336732+00', 'reserve', 'charge', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfb914357a408ad9e159a9fe8505', 'charge', 'confirm', '\xea94589dc703acc65a25a230d94490d2d92145b0b2f1c959a1158e5bfa640256', '\x7b227061796c6f6164223a224369527759586c664d54566a5a574a6d4d4451344d6d49344f5449344d7a566b4d6a55314d324d355a6a686c5a5463794d6a4d53434169484a7849445256565347674e685a47456949324e6f587a417859544a695a6d49354d5451324d4463354d7a4a695a4455314e5463305a44466a4d6d45775a54526b227d', 'confirm', '2026-12-29 02:55:07.391323+00', 'reserve', 'charge', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfb9148076a29a01d61c8e5e0db1', 'charge', 'do', '\x37df82cae636a72e403ec545ba969b7d1258f9a1ea834994b176ff9e4ae5ca91', '\x7b227061796c6f6164223a224369527759586c664d6a526a4d7a49314d6a6b34595446695a6d55314d44457a593259315a544d335a6a4935596a513459544153434169484a7849445256565347674e685a47456949324e6f587a417859544a695a6d49354d54526a4f446377597a45345a6d597a4d5445775a6a55314e474a684d6a4d33227d', 'do', '2026-12-29 02:55:07.442508+00', 'prepare', 'charge', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfb9148076a29a01d61c8e5e0db1', 'charge', 'confirm', '\xea94589dc703acc65a25a230d94490d2d92145b0b2f1c959a1158e5bfa640256', '\x7b227061796c6f6164223a224369527759586c664d6a526a4d7a49314d6a6b34595446695a6d55314d44457a593259315a544d335a6a4935596a513459544153434169484a7849445256565347674e685a47456949324e6f587a417859544a695a6d49354d54526a4f446377597a45345a6d597a4d5445775a6a55314e474a684d6a4d33227d', 'confirm', '2026-12-29 02:55:07.525138+00', 'prepare', 'charge', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfb91ade7d20b7e6f7a7d2f0d663', 'charge', 'do', '\x7fb5e9e41cf8bb44643586cf1568c1cdf5eeeb9eb5fd8ca0c66c259b2434fdae', '\x7b227061796c6f6164223a224369527759586c664f4759324e445577596a426d5a6a6c6b4d7a68694d5755784d6a677a4f5759334d5468685a47566d596a6753434169484a7849445256565347674e685a47456949324e6f587a417859544a695a6d49354d57466d5a6a63355a6d46685a4445334d57497a4d574d33596d49344e7a6331227d', 'do', '2026-12-29 02:55:09.041691+00', 'immediate', 'charge', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfb91aed7cd0bda1f13afaa0cd49', 'charge', 'do', '\x78154edf8b37591c4a031cad34c8738aabfd6e07f80afc3e2f77d987a332f2e2', '\x7b227061796c6f6164223a224369527759586c66597a67335a5445344e6a42684e444d7a4e4441794e544e6b59325a6b4f4755325a6d526d5a6d51794e544153434169484a7849445256565347674e685a47456949324e6f587a417859544a695a6d49354d5749785a6a63344d574e684d6a4269597a526c4f444e6a595441334f575977227d', 'do', '2026-12-29 02:55:09.069313+00', 'immediate', 'charge', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfb91afc7aa89f0dae26f3041b0b', 'charge', 'do', '\x7ace106ec8c12ca710a7de0b5f2584031ed876a36bbdaffc620dcceefee26190', '\x7b227061796c6f6164223a224369527759586c66596d59784f4749795a5751344f446b304f4745784f446b354f54677a596d49354e324d334e7a6732596d4953434169484a7849445256565347674e685a47456949324e6f587a417859544a695a6d49354d574979595463344d6a45355a544268596d5a69595455784d7a413559575268227d', 'do', '2026-12-29 02:55:09.085559+00', 'reserve', 'charge', 'order');
INSERT INTO public.coordinator_heartbeat VALUES ('-infinity');
INSERT INTO public.dockyard_version VALUES ('v2');
INSERT INTO public.holds VALUES ('ord_01a2bfb91afc7aa89f0dae26f3041b0b', 'charge', 'charge', 'order', 'reserve', '\x7ace106ec8c12ca710a7de0b5f2584031ed876a36bbdaffc620dcceefee26190', '\x0a247061795f6266313862326564383839343861313839393938336262393763373738366262120808872712034555521a03616461222363685f3031613262666239316232613738323139653061626662613531333039616461', '2026-12-29 02:56:09.109765+00');
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:inventory:0', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:inventory:1', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:inventory:3', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:order:0', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:order:1', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:order:2', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:order:3', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:payment:0', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:payment:1', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:payment:3', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:shipping:0', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:shipping:1', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:shipping:3', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:shipping:2', 1);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:inventory:2', 2);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:payment:2', 2);
INSERT INTO public.outbox OVERRIDING SYSTEM VALUE VALUES (2, 'checkouts:payment:2', 2, 'evt_01a2bfb91b2a760f86f7a0df8ff81400', 'checkouts', 'shop.events.v1.PaymentCharged', '/services/payment', 'ord_01a2bfb91aed7cd0bda1f13afaa0cd49', '2026-12-29 02:55:09.098917+00', '00-33057238f1c4c0ab49d1e238143fb68f-65c54d7fec1cc35d-03', '\x0a6e0a246f72645f303161326266623931616564376364306264613166313361666161306364343912036164611a110a0d63686f72656f6772617068656410012208088727120345555232200a0341646112054b616920311a0748616d62757267220532303435372a02444540b0ea0112247061795f63383765313836306134333334303235336463666438653666646666643235301a0b088dc2ccd90610a8e3902f', '2026-12-29 02:55:09.091067+00');
INSERT INTO public.outbox_streams VALUES ('checkouts:payment:0', 0, 0, 'd809633f-3e8e-446c-aff5-04f37873d2a2');
INSERT INTO public.outbox_streams VALUES ('checkouts:payment:1', 0, 0, '6c7d17a7-2cab-4426-88a2-8bde9559fc68');
INSERT INTO public.outbox_streams VALUES ('checkouts:payment:3', 0, 0, '57ea9a3f-d0d4-4d92-9371-e32358097fc6');
INSERT INTO public.outbox_streams VALUES ('checkouts:payment:2', 2, 1, '3d06c4c1-3c1a-44f9-9fb9-65a8398d705b');
INSERT INTO public.payments VALUES ('pay_2e028847e16443c1cb1e6ca7071448f8', 'ord_01a2bfb912ab7471b8b5c5eb68239d0c', 'charge', 'ada', 4999, 'EUR', 'charged', '2026-12-29 02:55:07.030996+00', '', 'ch_01a2bfb9132c77eb84a0a270f993bdc2');
INSERT INTO public.payments VALUES ('pay_824481f85238e5f79472193d35133e34', 'ord_01a2bfb9138d7067a1cb54915ffc21e4', 'charge', 'ada', 4999, 'EUR', 'charged', '2026-12-29 02:55:07.21787+00', '', 'ch_01a2bfb913e97ae099b5093b100fb03d');
INSERT INTO public.payments VALUES ('pay_15cebf0482b892835d2553c9f8ee7223', 'ord_01a2bfb914357a408ad9e159a9fe8505', 'charge', 'ada', 4999, 'EUR', 'charged', '2026-12-29 02:55:07.345724+00', '', 'ch_01a2bfb914607932bd55574d1c2a0e4d');
INSERT INTO public.payments VALUES ('pay_24c325298a1bfe5013cf5e37f29b48a0', 'ord_01a2bfb9148076a29a01d61c8e5e0db1', 'charge', 'ada', 4999, 'EUR', 'charged', '2026-12-29 02:55:07.455273+00', '', 'ch_01a2bfb914c870c18ff3110f554ba237');
INSERT INTO public.payments VALUES ('pay_8f6450b0ff9d38b1e12839f718adefb8', 'ord_01a2bfb91ade7d20b7e6f7a7d2f0d663', 'charge', 'ada', 4999, 'EUR', 'charged', '2026-12-29 02:55:09.044771+00', '', 'ch_01a2bfb91aff79faad171b31c7bb8775');
INSERT INTO public.payments VALUES ('pay_c87e1860a43340253dcfd8e6fdffd250', 'ord_01a2bfb91aed7cd0bda1f13afaa0cd49', 'charge', 'ada', 4999, 'EUR', 'charged', '2026-12-29 02:55:09.075912+00', '', 'ch_01a2bfb91b1f781ca20bc4e83ca079f0');
INSERT INTO public.payments VALUES ('pay_bf18b2ed88948a1899983bb97c7786bb', 'ord_01a2bfb91afc7aa89f0dae26f3041b0b', 'charge', 'ada', 4999, 'EUR', 'authorised', '2026-12-29 02:55:09.09123+00', '', 'ch_01a2bfb91b2a78219e0abfba51309ada');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (1, 'pay_2e028847e16443c1cb1e6ca7071448f8/charge', 'customer:ada', 4999, 'EUR', 'charge', 'pay_2e028847e16443c1cb1e6ca7071448f8', '2026-12-29 02:55:07.069548+00');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (2, 'pay_2e028847e16443c1cb1e6ca7071448f8/charge', 'merchant', -4999, 'EUR', 'charge', 'pay_2e028847e16443c1cb1e6ca7071448f8', '2026-12-29 02:55:07.069548+00');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (3, 'pay_824481f85238e5f79472193d35133e34/charge', 'customer:ada', 4999, 'EUR', 'charge', 'pay_824481f85238e5f79472193d35133e34', '2026-12-29 02:55:07.246481+00');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (4, 'pay_824481f85238e5f79472193d35133e34/charge', 'merchant', -4999, 'EUR', 'charge', 'pay_824481f85238e5f79472193d35133e34', '2026-12-29 02:55:07.246481+00');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (5, 'pay_15cebf0482b892835d2553c9f8ee7223/charge', 'customer:ada', 4999, 'EUR', 'charge', 'pay_15cebf0482b892835d2553c9f8ee7223', '2026-12-29 02:55:07.423246+00');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (6, 'pay_15cebf0482b892835d2553c9f8ee7223/charge', 'merchant', -4999, 'EUR', 'charge', 'pay_15cebf0482b892835d2553c9f8ee7223', '2026-12-29 02:55:07.423246+00');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (7, 'pay_24c325298a1bfe5013cf5e37f29b48a0/charge', 'customer:ada', 4999, 'EUR', 'charge', 'pay_24c325298a1bfe5013cf5e37f29b48a0', '2026-12-29 02:55:07.538115+00');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (8, 'pay_24c325298a1bfe5013cf5e37f29b48a0/charge', 'merchant', -4999, 'EUR', 'charge', 'pay_24c325298a1bfe5013cf5e37f29b48a0', '2026-12-29 02:55:07.538115+00');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (9, 'pay_8f6450b0ff9d38b1e12839f718adefb8/charge', 'customer:ada', 4999, 'EUR', 'charge', 'pay_8f6450b0ff9d38b1e12839f718adefb8', '2026-12-29 02:55:09.059319+00');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (10, 'pay_8f6450b0ff9d38b1e12839f718adefb8/charge', 'merchant', -4999, 'EUR', 'charge', 'pay_8f6450b0ff9d38b1e12839f718adefb8', '2026-12-29 02:55:09.059319+00');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (11, 'pay_c87e1860a43340253dcfd8e6fdffd250/charge', 'customer:ada', 4999, 'EUR', 'charge', 'pay_c87e1860a43340253dcfd8e6fdffd250', '2026-12-29 02:55:09.091067+00');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (12, 'pay_c87e1860a43340253dcfd8e6fdffd250/charge', 'merchant', -4999, 'EUR', 'charge', 'pay_c87e1860a43340253dcfd8e6fdffd250', '2026-12-29 02:55:09.091067+00');
SELECT pg_catalog.setval('public.deferred_messages_message_id_seq', 1, false);
SELECT pg_catalog.setval('public.events_sequence_seq', 1, false);
SELECT pg_catalog.setval('public.message_actions_action_id_seq', 1, false);
SELECT pg_catalog.setval('public.outbox_sequence_seq', 2, true);
SELECT pg_catalog.setval('public.postings_posting_id_seq', 12, true);
SELECT pg_catalog.setval('public.replica_leases_token_seq', 1, false);
ALTER TABLE ONLY public.accounts
    ADD CONSTRAINT accounts_pkey PRIMARY KEY (account_id);
ALTER TABLE ONLY public.alembic_version
    ADD CONSTRAINT alembic_version_pkc PRIMARY KEY (version_num);
ALTER TABLE ONLY public.barrier
    ADD CONSTRAINT barrier_pkey PRIMARY KEY (transaction_id, step, operation);
ALTER TABLE ONLY public.barrier_purge_watermark
    ADD CONSTRAINT barrier_purge_watermark_pkey PRIMARY KEY (after);
ALTER TABLE ONLY public.deferred_events
    ADD CONSTRAINT deferred_events_pkey PRIMARY KEY (transaction_id, step, operation);
ALTER TABLE ONLY public.deferred_messages
    ADD CONSTRAINT deferred_messages_pkey PRIMARY KEY (message_id);
ALTER TABLE ONLY public.dockyard_version
    ADD CONSTRAINT dockyard_version_pkc PRIMARY KEY (version_num);
ALTER TABLE ONLY public.event_streams
    ADD CONSTRAINT event_streams_pkey PRIMARY KEY (stream_id, stream_type);
ALTER TABLE ONLY public.events
    ADD CONSTRAINT events_pkey PRIMARY KEY (stream_id, stream_type, version);
ALTER TABLE ONLY public.external_calls
    ADD CONSTRAINT external_calls_pkey PRIMARY KEY (transaction_id, step, operation);
ALTER TABLE ONLY public.holds
    ADD CONSTRAINT holds_pkey PRIMARY KEY (transaction_id, step);
ALTER TABLE ONLY public.inbox
    ADD CONSTRAINT inbox_pkey PRIMARY KEY (consumer_group, stream);
ALTER TABLE ONLY public.message_actions
    ADD CONSTRAINT message_actions_pkey PRIMARY KEY (action_id);
ALTER TABLE ONLY public.operator_actions
    ADD CONSTRAINT operator_actions_pkey PRIMARY KEY (action_id);
ALTER TABLE ONLY public.outbox
    ADD CONSTRAINT outbox_pkey PRIMARY KEY (sequence);
ALTER TABLE ONLY public.outbox_streams
    ADD CONSTRAINT outbox_streams_pkey PRIMARY KEY (stream);
ALTER TABLE ONLY public.payments
    ADD CONSTRAINT payments_pkey PRIMARY KEY (payment_id);
ALTER TABLE ONLY public.payments
    ADD CONSTRAINT payments_transaction_id_step_key UNIQUE (transaction_id, step);
ALTER TABLE ONLY public.postings
    ADD CONSTRAINT postings_entry_id_account_key UNIQUE (entry_id, account);
ALTER TABLE ONLY public.postings
    ADD CONSTRAINT postings_pkey PRIMARY KEY (posting_id);
ALTER TABLE ONLY public.projections
    ADD CONSTRAINT projections_pkey PRIMARY KEY (name);
ALTER TABLE ONLY public.quarantined_streams
    ADD CONSTRAINT quarantined_streams_pkey PRIMARY KEY (projection, stream_id);
ALTER TABLE ONLY public.replica_leases
    ADD CONSTRAINT replica_leases_pkey PRIMARY KEY (token);
ALTER TABLE ONLY public.saga_log
    ADD CONSTRAINT saga_log_pkey PRIMARY KEY (saga_id, seq);
ALTER TABLE ONLY public.sagas
    ADD CONSTRAINT sagas_pkey PRIMARY KEY (saga_id);
ALTER TABLE ONLY public.snapshots
    ADD CONSTRAINT snapshots_pkey PRIMARY KEY (stream_id, stream_type);
CREATE INDEX barrier_keys_by_age ON public.barrier USING btree (created_at) WHERE (transaction_id ~~ 'key:%'::text);
CREATE INDEX deferred_messages_by_subject ON public.deferred_messages USING btree (consumer_group, subject, message_id);
CREATE UNIQUE INDEX events_by_sequence ON public.events USING btree (sequence);
CREATE INDEX holds_by_expiry ON public.holds USING btree (expires_at);
CREATE INDEX operator_actions_by_transaction ON public.operator_actions USING btree (transaction_id, action_id);
CREATE UNIQUE INDEX operator_actions_idempotency_key ON public.operator_actions USING btree (idempotency_key) WHERE (NOT rejected);
CREATE UNIQUE INDEX operator_actions_rejected ON public.operator_actions USING btree (idempotency_key, fingerprint, outcome) WHERE rejected;
CREATE UNIQUE INDEX outbox_by_stream_number ON public.outbox USING btree (stream, number) WHERE (number IS NOT NULL);
CREATE INDEX outbox_unnumbered ON public.outbox USING btree (sequence) WHERE (number IS NULL);
CREATE INDEX payments_by_account ON public.payments USING btree (account_id);
CREATE INDEX postings_by_account ON public.postings USING btree (account, posting_id);
CREATE INDEX sagas_parked ON public.sagas USING btree (updated_at) WHERE (status = 'parked'::text);
CREATE INDEX sagas_parked_by_id ON public.sagas USING btree (saga_id) WHERE (status = 'parked'::text);
CREATE INDEX sagas_unfinished ON public.sagas USING btree (saga_id) WHERE (status = ANY (ARRAY['running'::text, 'compensating'::text]));
CREATE TRIGGER events_lock_watermark BEFORE INSERT ON public.events FOR EACH STATEMENT EXECUTE FUNCTION public.lock_event_watermark();
ALTER TABLE ONLY public.postings
    ADD CONSTRAINT postings_payment_id_fkey FOREIGN KEY (payment_id) REFERENCES public.payments(payment_id);
