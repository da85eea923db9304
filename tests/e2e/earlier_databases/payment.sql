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
INSERT INTO public.barrier VALUES ('ord_01a2bfaeb7027e97ba52b8d900f529c6', 'charge', 'do', '\xfc16c19672dcafed45bd0998add2156ac5a63d52347239e8c1811a86c24f9b4e', '\x7b227061796c6f6164223a224369527759586c664e6a4d7a4d7a686d4e5459344f54457a4e7a49774d5451304e544d774d324a694e445931596a51775a444153434169484a7849445256565347674e685a47456949324e6f587a417859544a695a6d466c596a63354d7a637a4f444a69596a6b314d7a417a5a474e6c593245794e544134227d', 'do', '2026-12-29 02:43:48.195508+00', 'immediate', 'charge', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfaeb7fb7c85b412552b36357055', 'charge', 'do', '\x63e16027d81439101d6120ff8b4483ebda3a53449ab8af2e782ed8177e52fada', '\x7b227061796c6f6164223a224369527759586c66597a63774f5441794d475a6d596a4d334d6a56684e544d354e7a49354d47497a5a6d51355a54517a5a6d4553434169484a7849445256565347674e685a47456949324e6f587a417859544a695a6d466c596a67304f546469597a42694f4755315a6d497a5a5459354e325a6959325132227d', 'do', '2026-12-29 02:43:48.38453+00', 'immediate', 'charge', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfaeb88f759dbf0f0960f2c669ec', 'charge', 'do', '\xc177aa8dbb6230b66f8b0b12f970e93fa5f005c54803a1123ac2f5c96a6803d5', '\x7b227061796c6f6164223a224369527759586c665a444d785a5459784e6a566a4f5451784d4445334d6a4d794d546b344e575a6d59544a6d4e446b314d6a6b53434169484a7849445256565347674e685a47456949324e6f587a417859544a695a6d466c596a68684e7a646d59544a684e575135593249304e7a5a6b4d7a41314f446733227d', 'do', '2026-12-29 02:43:48.506953+00', 'reserve', 'charge', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfaeb88f759dbf0f0960f2c669ec', 'charge', 'confirm', '\xea94589dc703acc65a25a230d94490d2d92145b0b2f1c959a1158e5bfa640256', '\x7b227061796c6f6164223a224369527759586c665a444d785a5459784e6a566a4f5451784d4445334d6a4d794d546b344e575a6d59544a6d4e446b314d6a6b53434169484a7849445256565347674e685a47456949324e6f587a417859544a695a6d466c596a68684e7a646d59544a684e575135593249304e7a5a6b4d7a41314f446733227d', 'confirm', '2026-12-29 02:43:48.556809+00', 'reserve', 'charge', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfaeb8ca7cd198e0427b70844f2b', 'charge', 'do', '\x16172cc66f2275b0080790cc90160c5ceb20098e60f119545ddc99107ac12488', '\x7b227061796c6f6164223a224369527759586c664e5759794d544e6c4d5751344d6a59314d6d566859545a6b4e6d5269597a41344d546c6c4d32526b4e6a4953434169484a7849445256565347674e685a47456949324e6f587a417859544a695a6d466c596a6b785a4463784e3255354d4467314f44426a4d5449345a47466d4e544579227d', 'do', '2026-12-29 02:43:48.615282+00', 'prepare', 'charge', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfaeb8ca7cd198e0427b70844f2b', 'charge', 'confirm', '\xea94589dc703acc65a25a230d94490d2d92145b0b2f1c959a1158e5bfa640256', '\x7b227061796c6f6164223a224369527759586c664e5759794d544e6c4d5751344d6a59314d6d566859545a6b4e6d5269597a41344d546c6c4d32526b4e6a4953434169484a7849445256565347674e685a47456949324e6f587a417859544a695a6d466c596a6b785a4463784e3255354d4467314f44426a4d5449345a47466d4e544579227d', 'confirm', '2026-12-29 02:43:48.704883+00', 'prepare', 'charge', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfaeb95d70d5a999a6dcf15c85a8', 'charge', 'do', '\xca0db810cdccd628376714deaed67aaf3cade70a7f4bcc79929d984a070b0607', '\x7b227061796c6f6164223a224369527759586c664e5459774f5755305a4446694d7a55784e5749304e7a63304d7a55344e7a646b4d7a6b775a6d566d5a574953434169484a7849445256565347674e685a47456949324e6f587a417859544a695a6d466c596a6b344e6a637a4d6a52685a5749354e4749354f544268597a686d4e6a686c227d', 'do', '2026-12-29 02:43:48.727234+00', 'immediate', 'charge', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfaeb98473a08697aaf269e77b61', 'charge', 'do', '\x6db6582264cd7f5b9ec678470fa09ac9c26edccd6f8b3928e764cdac2264f0ee', '\x7b227061796c6f6164223a224369527759586c665a6d52694f474535596a6b795a5759774e6a4a6b597a55774d474d324e474d324d5445794e7a63324e6d5553434169484a7849445256565347674e685a47456949324e6f587a417859544a695a6d466c596a6c684e4463314d7a5a694d47466a4e6a466b4f574d7a4e47466a4e7a4130227d', 'do', '2026-12-29 02:43:48.762054+00', 'reserve', 'charge', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfaeb97076b0a6a28daaf4bce5a1', 'charge', 'do', '\xdac714a6e2f1b4f886d6bf92f97249d4d8a98a0fd9eed108dc845d978b68e32a', '\x7b227061796c6f6164223a224369527759586c664e6a646b5a546c694f446868596a566a4f5463305a474a694e5451334f44646c596a466b5a6d4d79596d5153434169484a7849445256565347674e685a47456949324e6f587a417859544a695a6d466c596a6c694e7a63345a5451344d546868596a51794e6a67344e574e6d5a444579227d', 'do', '2026-12-29 02:43:48.76741+00', 'immediate', 'charge', 'order');
INSERT INTO public.coordinator_heartbeat VALUES ('-infinity');
INSERT INTO public.dockyard_version VALUES ('v2');
INSERT INTO public.holds VALUES ('ord_01a2bfaeb98473a08697aaf269e77b61', 'charge', 'charge', 'order', 'reserve', '\x6db6582264cd7f5b9ec678470fa09ac9c26edccd6f8b3928e764cdac2264f0ee', '\x0a247061795f6664623861396239326566303632646335303063363463363131323737363665120808872712034555521a03616461222363685f3031613262666165623961343735333662306163363164396333346163373034', '2026-12-29 02:44:48.785704+00');
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:inventory:0', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:inventory:2', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:order:0', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:order:1', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:order:2', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:order:3', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:payment:0', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:payment:2', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:shipping:0', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:shipping:1', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:shipping:2', 0);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:inventory:3', 1);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:inventory:1', 1);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:payment:1', 1);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:payment:3', 1);
INSERT INTO public.inbox VALUES ('payment-checkouts', 'checkouts:shipping:3', 1);
INSERT INTO public.outbox OVERRIDING SYSTEM VALUE VALUES (1, 'checkouts:payment:3', 1, 'evt_01a2bfaeb85770c29f17a6afdc4dd212', 'checkouts', 'shop.events.v1.PaymentCharged', '/services/payment', 'ord_01a2bfaeb7fb7c85b412552b36357055', '2026-12-29 02:43:48.43978+00', '00-3d52afd9ef2d77457cfbe65da61b12da-ee2d0a63374c56fd-03', '\x0a6e0a246f72645f303161326266616562376662376338356234313235353262333633353730353512036164611a110a0d63686f72656f6772617068656410012208088727120345555232200a0341646112054b616920311a0748616d62757267220532303435372a02444540b0ea0112247061795f63373039303230666662333732356135333937323930623366643965343366611a0c08e4bcccd90610b88cd5d101', '2026-12-29 02:43:48.432316+00');
INSERT INTO public.outbox OVERRIDING SYSTEM VALUE VALUES (2, 'checkouts:payment:1', 1, 'evt_01a2bfaeb9c170a4a11378014e356290', 'checkouts', 'shop.events.v1.PaymentCharged', '/services/payment', 'ord_01a2bfaeb97076b0a6a28daaf4bce5a1', '2026-12-29 02:43:48.801714+00', '00-0244b8f729273a133cc5373c0ebab420-87e50df55a3adea8-03', '\x0a6e0a246f72645f303161326266616562393730373662306136613238646161663462636535613112036164611a110a0d63686f72656f6772617068656410012208088727120345555232200a0341646112054b616920311a0748616d62757267220532303435372a02444540b0ea0112247061795f36376465396238386162356339373464626235343738376562316466633262641a0c08e4bcccd90610c0a29efe02', '2026-12-29 02:43:48.794096+00');
INSERT INTO public.outbox_streams VALUES ('checkouts:payment:0', 0, 0, 'fa39b4c8-19db-4fb6-9daa-84b3b179dd73');
INSERT INTO public.outbox_streams VALUES ('checkouts:payment:2', 0, 0, '82e1a20e-c170-42f0-8415-6171b8acba33');
INSERT INTO public.outbox_streams VALUES ('checkouts:payment:3', 1, 0, '3c60a4c0-140d-495b-a5ba-f88c7cdf6494');
INSERT INTO public.outbox_streams VALUES ('checkouts:payment:1', 1, 0, 'b77e5d80-8632-45cf-b31e-e787abe80fa2');
INSERT INTO public.payments VALUES ('pay_63338f5689137201445303bb465b40d0', 'ord_01a2bfaeb7027e97ba52b8d900f529c6', 'charge', 'ada', 4999, 'EUR', 'charged', '2026-12-29 02:43:48.212926+00', '', 'ch_01a2bfaeb7937382bb95303dceca2508');
INSERT INTO public.payments VALUES ('pay_c709020ffb3725a5397290b3fd9e43fa', 'ord_01a2bfaeb7fb7c85b412552b36357055', 'charge', 'ada', 4999, 'EUR', 'charged', '2026-12-29 02:43:48.405343+00', '', 'ch_01a2bfaeb8497bc0b8e5fb3e697fbcd6');
INSERT INTO public.payments VALUES ('pay_d31e6165c9410172321985ffa2f49529', 'ord_01a2bfaeb88f759dbf0f0960f2c669ec', 'charge', 'ada', 4999, 'EUR', 'charged', '2026-12-29 02:43:48.508929+00', '', 'ch_01a2bfaeb8a77fa2a5d9cb476d305887');
INSERT INTO public.payments VALUES ('pay_5f213e1d82652eaa6d6dbc0819e3dd62', 'ord_01a2bfaeb8ca7cd198e0427b70844f2b', 'charge', 'ada', 4999, 'EUR', 'charged', '2026-12-29 02:43:48.628057+00', '', 'ch_01a2bfaeb91d717e908580c128daf512');
INSERT INTO public.payments VALUES ('pay_5609e4d1b3515b477435877d390fefeb', 'ord_01a2bfaeb95d70d5a999a6dcf15c85a8', 'charge', 'ada', 4999, 'EUR', 'charged', '2026-12-29 02:43:48.732793+00', '', 'ch_01a2bfaeb9867324aeb94b990ac8f68e');
INSERT INTO public.payments VALUES ('pay_fdb8a9b92ef062dc500c64c61127766e', 'ord_01a2bfaeb98473a08697aaf269e77b61', 'charge', 'ada', 4999, 'EUR', 'authorised', '2026-12-29 02:43:48.764478+00', '', 'ch_01a2bfaeb9a47536b0ac61d9c34ac704');
INSERT INTO public.payments VALUES ('pay_67de9b88ab5c974dbb54787eb1dfc2bd', 'ord_01a2bfaeb97076b0a6a28daaf4bce5a1', 'charge', 'ada', 4999, 'EUR', 'charged', '2026-12-29 02:43:48.776074+00', '', 'ch_01a2bfaeb9b778e4818ab426885cfd12');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (1, 'pay_63338f5689137201445303bb465b40d0/charge', 'customer:ada', 4999, 'EUR', 'charge', 'pay_63338f5689137201445303bb465b40d0', '2026-12-29 02:43:48.263507+00');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (2, 'pay_63338f5689137201445303bb465b40d0/charge', 'merchant', -4999, 'EUR', 'charge', 'pay_63338f5689137201445303bb465b40d0', '2026-12-29 02:43:48.263507+00');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (3, 'pay_c709020ffb3725a5397290b3fd9e43fa/charge', 'customer:ada', 4999, 'EUR', 'charge', 'pay_c709020ffb3725a5397290b3fd9e43fa', '2026-12-29 02:43:48.432316+00');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (4, 'pay_c709020ffb3725a5397290b3fd9e43fa/charge', 'merchant', -4999, 'EUR', 'charge', 'pay_c709020ffb3725a5397290b3fd9e43fa', '2026-12-29 02:43:48.432316+00');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (5, 'pay_d31e6165c9410172321985ffa2f49529/charge', 'customer:ada', 4999, 'EUR', 'charge', 'pay_d31e6165c9410172321985ffa2f49529', '2026-12-29 02:43:48.592891+00');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (6, 'pay_d31e6165c9410172321985ffa2f49529/charge', 'merchant', -4999, 'EUR', 'charge', 'pay_d31e6165c9410172321985ffa2f49529', '2026-12-29 02:43:48.592891+00');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (7, 'pay_5f213e1d82652eaa6d6dbc0819e3dd62/charge', 'customer:ada', 4999, 'EUR', 'charge', 'pay_5f213e1d82652eaa6d6dbc0819e3dd62', '2026-12-29 02:43:48.723309+00');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (8, 'pay_5f213e1d82652eaa6d6dbc0819e3dd62/charge', 'merchant', -4999, 'EUR', 'charge', 'pay_5f213e1d82652eaa6d6dbc0819e3dd62', '2026-12-29 02:43:48.723309+00');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (9, 'pay_5609e4d1b3515b477435877d390fefeb/charge', 'customer:ada', 4999, 'EUR', 'charge', 'pay_5609e4d1b3515b477435877d390fefeb', '2026-12-29 02:43:48.747331+00');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (10, 'pay_5609e4d1b3515b477435877d390fefeb/charge', 'merchant', -4999, 'EUR', 'charge', 'pay_5609e4d1b3515b477435877d390fefeb', '2026-12-29 02:43:48.747331+00');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (11, 'pay_67de9b88ab5c974dbb54787eb1dfc2bd/charge', 'customer:ada', 4999, 'EUR', 'charge', 'pay_67de9b88ab5c974dbb54787eb1dfc2bd', '2026-12-29 02:43:48.794096+00');
INSERT INTO public.postings OVERRIDING SYSTEM VALUE VALUES (12, 'pay_67de9b88ab5c974dbb54787eb1dfc2bd/charge', 'merchant', -4999, 'EUR', 'charge', 'pay_67de9b88ab5c974dbb54787eb1dfc2bd', '2026-12-29 02:43:48.794096+00');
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
