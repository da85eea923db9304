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
CREATE TABLE public.catalogue (
    sku text NOT NULL COLLATE pg_catalog."C",
    name text NOT NULL COLLATE pg_catalog."C",
    price_minor bigint NOT NULL,
    currency text NOT NULL COLLATE pg_catalog."C",
    revision bigint NOT NULL,
    available bigint,
    available_at timestamp with time zone
);
CREATE TABLE public.choreographies (
    order_id text NOT NULL COLLATE pg_catalog."C",
    traceparent text NOT NULL COLLATE pg_catalog."C",
    status text NOT NULL COLLATE pg_catalog."C",
    started_at timestamp with time zone NOT NULL,
    last_progress_at timestamp with time zone NOT NULL,
    deadline_at timestamp with time zone NOT NULL,
    last_event text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    parked_reason text DEFAULT ''::text NOT NULL COLLATE pg_catalog."C",
    CONSTRAINT choreographies_parked_reason CHECK (((status = 'parked'::text) = (parked_reason <> ''::text))),
    CONSTRAINT choreographies_status_check CHECK ((status = ANY (ARRAY['running'::text, 'aborted'::text, 'parked'::text, 'ended'::text])))
)
WITH (fillfactor='70');
CREATE TABLE public.choreography_log (
    order_id text NOT NULL COLLATE pg_catalog."C",
    number bigint NOT NULL,
    at timestamp with time zone NOT NULL,
    event text NOT NULL COLLATE pg_catalog."C",
    detail text NOT NULL COLLATE pg_catalog."C"
);
ALTER TABLE public.choreography_log ALTER COLUMN number ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.choreography_log_number_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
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
CREATE TABLE public.order_view (
    order_id text NOT NULL COLLATE pg_catalog."C",
    customer_id text NOT NULL COLLATE pg_catalog."C",
    status text NOT NULL COLLATE pg_catalog."C",
    reason text NOT NULL COLLATE pg_catalog."C",
    coordination text NOT NULL COLLATE pg_catalog."C",
    lines jsonb NOT NULL,
    total_minor bigint NOT NULL,
    currency text NOT NULL COLLATE pg_catalog."C",
    ship_to jsonb NOT NULL,
    placed_at timestamp with time zone NOT NULL,
    updated_at timestamp with time zone NOT NULL,
    version integer NOT NULL
)
WITH (fillfactor='80');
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
INSERT INTO public.barrier VALUES ('key:c0da40e01cdf5199de0b3903ad201cd9f1802c3d', 'place-order', 'do', '\xc2b60ba0864be361299806cca2b162b1d052d57194900a9aa2fc920d2689a7f7', '\x7b227061796c6f6164223a2265794a76636d526c636c39705a434936496d39795a4638774d574579596d5a685a5749334d4449335a546b33596d45314d6d49345a446b774d4759314d6a6c6a4e694973496e5a6c636e4e70623234694f6a4639227d', 'do', '2026-12-29 02:43:48.116324+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('saga:ord_01a2bfaeb7027e97ba52b8d900f529c6', 'confirm-order', 'do', '\x', '\x7b7d', 'do', '2026-12-29 02:43:48.314866+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('key:e069fd0e70aa627b29767b9a715086b8406691ed', 'place-order', 'do', '\x0b6ffea6365e59f56b229bc5d7360205f664cf9aeb7cab1facabd45cc8295883', '\x7b227061796c6f6164223a2265794a76636d526c636c39705a434936496d39795a4638774d574579596d5a685a5749335a6d4933597a6731596a51784d6a55314d6d497a4e6a4d314e7a41314e534973496e5a6c636e4e70623234694f6a4639227d', 'do', '2026-12-29 02:43:48.348605+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('key:64bffe98184db558dd714890b201a6808d702a60', 'place-order', 'do', '\xf1be72b36390e257c15e8a1d5b0acddf2b9e6bc6b6e13fd5d4a11e8118c2c748', '\x7b227061796c6f6164223a2265794a76636d526c636c39705a434936496d39795a4638774d574579596d5a685a5749344f4759334e546c6b596d59775a6a41354e6a426d4d6d4d324e6a6c6c59794973496e5a6c636e4e70623234694f6a4639227d', 'do', '2026-12-29 02:43:48.496383+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('saga:ord_01a2bfaeb88f759dbf0f0960f2c669ec', 'confirm-order', 'do', '\x', '\x7b7d', 'do', '2026-12-29 02:43:48.540491+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('key:16e635512be99e3a2eb01dc6f715b2188718ad1e', 'place-order', 'do', '\x0ae023edd09067f5ddcb0afc02c61b5ddb133f2394692ebb55490a161f43d9b7', '\x7b227061796c6f6164223a2265794a76636d526c636c39705a434936496d39795a4638774d574579596d5a685a57493459324533593251784f54686c4d4451794e3249334d4467304e47597959694973496e5a6c636e4e70623234694f6a4639227d', 'do', '2026-12-29 02:43:48.555692+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('saga:ord_01a2bfaeb8ca7cd198e0427b70844f2b', 'confirm-order', 'do', '\x', '\x7b7d', 'do', '2026-12-29 02:43:48.682715+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('key:7e03aed0ae78d47829dfd60950c3b667459ea2c4', 'place-order', 'do', '\xc2b60ba0864be361299806cca2b162b1d052d57194900a9aa2fc920d2689a7f7', '\x7b227061796c6f6164223a2265794a76636d526c636c39705a434936496d39795a4638774d574579596d5a685a5749354e5751334d47513159546b354f5745325a474e6d4d54566a4f4456684f434973496e5a6c636e4e70623234694f6a4639227d', 'do', '2026-12-29 02:43:48.702571+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('key:06536acdb97c3ecc543c5067c4e3a3bf94ad360a', 'place-order', 'do', '\x0b6ffea6365e59f56b229bc5d7360205f664cf9aeb7cab1facabd45cc8295883', '\x7b227061796c6f6164223a2265794a76636d526c636c39705a434936496d39795a4638774d574579596d5a685a5749354e7a41334e6d497759545a684d6a686b5957466d4e474a6a5a5456684d534973496e5a6c636e4e70623234694f6a4639227d', 'do', '2026-12-29 02:43:48.721636+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('key:fb391ff043889d2ca056249ebc3898a94604851e', 'place-order', 'do', '\xf1be72b36390e257c15e8a1d5b0acddf2b9e6bc6b6e13fd5d4a11e8118c2c748', '\x7b227061796c6f6164223a2265794a76636d526c636c39705a434936496d39795a4638774d574579596d5a685a5749354f4451334d3245774f4459354e3246685a6a49324f5755334e3249324d534973496e5a6c636e4e70623234694f6a4639227d', 'do', '2026-12-29 02:43:48.741035+00', 'immediate', '', '');
INSERT INTO public.catalogue VALUES ('orchestrated', 'orchestrated', 4999, 'EUR', 1, NULL, NULL);
INSERT INTO public.catalogue VALUES ('choreographed', 'choreographed', 4999, 'EUR', 1, NULL, NULL);
INSERT INTO public.catalogue VALUES ('tcc', 'tcc', 4999, 'EUR', 1, NULL, NULL);
INSERT INTO public.catalogue VALUES ('twophase', 'twophase', 4999, 'EUR', 1, NULL, NULL);
INSERT INTO public.choreographies VALUES ('ord_01a2bfaeb7fb7c85b412552b36357055', '00-3d52afd9ef2d77457cfbe65da61b12da-e1fc648765aa552c-03', 'ended', '2026-12-29 02:43:48.350577+00', '2026-12-29 02:43:48.484273+00', '2026-12-29 02:44:18.482441+00', 'ShipmentBooked', '');
INSERT INTO public.choreographies VALUES ('ord_01a2bfaeb97076b0a6a28daaf4bce5a1', '00-0244b8f729273a133cc5373c0ebab420-39e08d9fbc4815cc-03', 'running', '2026-12-29 02:43:48.725725+00', '2026-12-29 02:43:48.81199+00', '2026-12-29 02:44:18.81199+00', 'PaymentCharged', '');
INSERT INTO public.choreography_log OVERRIDING SYSTEM VALUE VALUES ('ord_01a2bfaeb7fb7c85b412552b36357055', 1, '2026-12-29 02:43:48.399306+00', 'StockDeducted', '');
INSERT INTO public.choreography_log OVERRIDING SYSTEM VALUE VALUES ('ord_01a2bfaeb7fb7c85b412552b36357055', 2, '2026-12-29 02:43:48.4525+00', 'PaymentCharged', 'pay_c709020ffb3725a5397290b3fd9e43fa');
INSERT INTO public.choreography_log OVERRIDING SYSTEM VALUE VALUES ('ord_01a2bfaeb7fb7c85b412552b36357055', 3, '2026-12-29 02:43:48.482761+00', 'ShipmentBooked', 'shp_01a2bfaeb8717f79b149ecad861ba19e');
INSERT INTO public.choreography_log OVERRIDING SYSTEM VALUE VALUES ('ord_01a2bfaeb97076b0a6a28daaf4bce5a1', 4, '2026-12-29 02:43:48.771054+00', 'StockDeducted', '');
INSERT INTO public.choreography_log OVERRIDING SYSTEM VALUE VALUES ('ord_01a2bfaeb97076b0a6a28daaf4bce5a1', 5, '2026-12-29 02:43:48.812291+00', 'PaymentCharged', 'pay_67de9b88ab5c974dbb54787eb1dfc2bd');
INSERT INTO public.coordinator_heartbeat VALUES ('-infinity');
INSERT INTO public.dockyard_version VALUES ('v2');
INSERT INTO public.event_streams VALUES ('ord_01a2bfaeb7027e97ba52b8d900f529c6', 2, 'Order');
INSERT INTO public.event_streams VALUES ('ord_01a2bfaeb7fb7c85b412552b36357055', 2, 'Order');
INSERT INTO public.event_streams VALUES ('ord_01a2bfaeb88f759dbf0f0960f2c669ec', 2, 'Order');
INSERT INTO public.event_streams VALUES ('ord_01a2bfaeb8ca7cd198e0427b70844f2b', 2, 'Order');
INSERT INTO public.event_streams VALUES ('ord_01a2bfaeb95d70d5a999a6dcf15c85a8', 1, 'Order');
INSERT INTO public.event_streams VALUES ('ord_01a2bfaeb97076b0a6a28daaf4bce5a1', 1, 'Order');
INSERT INTO public.event_streams VALUES ('ord_01a2bfaeb98473a08697aaf269e77b61', 1, 'Order');
INSERT INTO public.events OVERRIDING SYSTEM VALUE VALUES (1, 'ord_01a2bfaeb7027e97ba52b8d900f529c6', 1, 'OrderPlaced', '{"at": "2026-12-29T02:43:48.136096Z", "lines": [{"sku": "orchestrated", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}], "total": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "order_id": "ord_01a2bfaeb7027e97ba52b8d900f529c6", "customer_id": "ada", "coordination": "orchestrated"}', '00-6fc193f13edc1d8e70d5e8a899c73e76-2cf4ac9eb3eca88d-03', '2026-12-29 02:43:48.136393+00', 'Order', 1);
INSERT INTO public.events OVERRIDING SYSTEM VALUE VALUES (2, 'ord_01a2bfaeb7027e97ba52b8d900f529c6', 2, 'OrderConfirmed', '{"at": "2026-12-29T02:43:48.326519Z"}', '00-6fc193f13edc1d8e70d5e8a899c73e76-81061214d4d21997-03', '2026-12-29 02:43:48.32664+00', 'Order', 1);
INSERT INTO public.events OVERRIDING SYSTEM VALUE VALUES (3, 'ord_01a2bfaeb7fb7c85b412552b36357055', 1, 'OrderPlaced', '{"at": "2026-12-29T02:43:48.350577Z", "lines": [{"sku": "choreographed", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}], "total": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "order_id": "ord_01a2bfaeb7fb7c85b412552b36357055", "customer_id": "ada", "coordination": "choreographed"}', '00-3d52afd9ef2d77457cfbe65da61b12da-e1fc648765aa552c-03', '2026-12-29 02:43:48.35071+00', 'Order', 1);
INSERT INTO public.events OVERRIDING SYSTEM VALUE VALUES (4, 'ord_01a2bfaeb7fb7c85b412552b36357055', 2, 'OrderConfirmed', '{"at": "2026-12-29T02:43:48.483315Z"}', '00-3d52afd9ef2d77457cfbe65da61b12da-48b10aecf87a5fde-03', '2026-12-29 02:43:48.483456+00', 'Order', 1);
INSERT INTO public.events OVERRIDING SYSTEM VALUE VALUES (5, 'ord_01a2bfaeb88f759dbf0f0960f2c669ec', 1, 'OrderPlaced', '{"at": "2026-12-29T02:43:48.498423Z", "lines": [{"sku": "tcc", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}], "total": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "order_id": "ord_01a2bfaeb88f759dbf0f0960f2c669ec", "customer_id": "ada", "coordination": "tcc"}', '00-60b6591f3f8181b80184a6232f4269b6-89e7612dae1f4ddd-03', '2026-12-29 02:43:48.498527+00', 'Order', 1);
INSERT INTO public.events OVERRIDING SYSTEM VALUE VALUES (6, 'ord_01a2bfaeb88f759dbf0f0960f2c669ec', 2, 'OrderConfirmed', '{"at": "2026-12-29T02:43:48.542975Z"}', '00-60b6591f3f8181b80184a6232f4269b6-98f3afbfa80b75e7-03', '2026-12-29 02:43:48.543018+00', 'Order', 1);
INSERT INTO public.events OVERRIDING SYSTEM VALUE VALUES (7, 'ord_01a2bfaeb8ca7cd198e0427b70844f2b', 1, 'OrderPlaced', '{"at": "2026-12-29T02:43:48.560714Z", "lines": [{"sku": "twophase", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}], "total": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "order_id": "ord_01a2bfaeb8ca7cd198e0427b70844f2b", "customer_id": "ada", "coordination": "twophase"}', '00-04f482da525fa498969a3ade010b08c6-d79833d734958200-03', '2026-12-29 02:43:48.56089+00', 'Order', 1);
INSERT INTO public.events OVERRIDING SYSTEM VALUE VALUES (8, 'ord_01a2bfaeb8ca7cd198e0427b70844f2b', 2, 'OrderConfirmed', '{"at": "2026-12-29T02:43:48.685783Z"}', '00-04f482da525fa498969a3ade010b08c6-a061b8bfc69945fc-03', '2026-12-29 02:43:48.68583+00', 'Order', 1);
INSERT INTO public.events OVERRIDING SYSTEM VALUE VALUES (9, 'ord_01a2bfaeb95d70d5a999a6dcf15c85a8', 1, 'OrderPlaced', '{"at": "2026-12-29T02:43:48.706108Z", "lines": [{"sku": "orchestrated", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}], "total": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "order_id": "ord_01a2bfaeb95d70d5a999a6dcf15c85a8", "customer_id": "ada", "coordination": "orchestrated"}', '00-fc7cf5ba153069faa1842c10eff4280a-78cd9e9d1dccc8b7-03', '2026-12-29 02:43:48.706211+00', 'Order', 1);
INSERT INTO public.events OVERRIDING SYSTEM VALUE VALUES (10, 'ord_01a2bfaeb97076b0a6a28daaf4bce5a1', 1, 'OrderPlaced', '{"at": "2026-12-29T02:43:48.725725Z", "lines": [{"sku": "choreographed", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}], "total": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "order_id": "ord_01a2bfaeb97076b0a6a28daaf4bce5a1", "customer_id": "ada", "coordination": "choreographed"}', '00-0244b8f729273a133cc5373c0ebab420-39e08d9fbc4815cc-03', '2026-12-29 02:43:48.72582+00', 'Order', 1);
INSERT INTO public.events OVERRIDING SYSTEM VALUE VALUES (11, 'ord_01a2bfaeb98473a08697aaf269e77b61', 1, 'OrderPlaced', '{"at": "2026-12-29T02:43:48.745603Z", "lines": [{"sku": "tcc", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}], "total": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "order_id": "ord_01a2bfaeb98473a08697aaf269e77b61", "customer_id": "ada", "coordination": "tcc"}', '00-7702126e60b76631ad1f1e5c212de2b5-02306e2b455aef5b-03', '2026-12-29 02:43:48.745799+00', 'Order', 1);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:inventory:0', 0);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:inventory:2', 0);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:order:0', 0);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:order:1', 0);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:order:2', 0);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:order:3', 0);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:payment:0', 0);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:payment:2', 0);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:shipping:0', 0);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:shipping:1', 0);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:shipping:2', 0);
INSERT INTO public.inbox VALUES ('order-catalogue', 'catalogue:inventory:1', 0);
INSERT INTO public.inbox VALUES ('order-catalogue', 'catalogue:inventory:2', 0);
INSERT INTO public.inbox VALUES ('order-shipments', 'shipments:shipping:0', 0);
INSERT INTO public.inbox VALUES ('order-shipments', 'shipments:shipping:1', 0);
INSERT INTO public.inbox VALUES ('order-shipments', 'shipments:shipping:2', 0);
INSERT INTO public.inbox VALUES ('order-shipments', 'shipments:shipping:3', 0);
INSERT INTO public.inbox VALUES ('order-catalogue', 'catalogue:inventory:0', 2);
INSERT INTO public.inbox VALUES ('order-catalogue', 'catalogue:inventory:3', 2);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:inventory:3', 1);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:payment:3', 1);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:shipping:3', 1);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:inventory:1', 1);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:payment:1', 1);
INSERT INTO public.order_view VALUES ('ord_01a2bfaeb7027e97ba52b8d900f529c6', 'ada', 'confirmed', '', 'orchestrated', '[{"sku": "orchestrated", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}]', 4999, 'EUR', '{"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}', '2026-12-29 02:43:48.136096+00', '2026-12-29 02:43:48.326519+00', 2);
INSERT INTO public.order_view VALUES ('ord_01a2bfaeb88f759dbf0f0960f2c669ec', 'ada', 'confirmed', '', 'tcc', '[{"sku": "tcc", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}]', 4999, 'EUR', '{"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}', '2026-12-29 02:43:48.498423+00', '2026-12-29 02:43:48.542975+00', 2);
INSERT INTO public.order_view VALUES ('ord_01a2bfaeb7fb7c85b412552b36357055', 'ada', 'confirmed', '', 'choreographed', '[{"sku": "choreographed", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}]', 4999, 'EUR', '{"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}', '2026-12-29 02:43:48.350577+00', '2026-12-29 02:43:48.483315+00', 2);
INSERT INTO public.order_view VALUES ('ord_01a2bfaeb95d70d5a999a6dcf15c85a8', 'ada', 'pending', '', 'orchestrated', '[{"sku": "orchestrated", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}]', 4999, 'EUR', '{"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}', '2026-12-29 02:43:48.706108+00', '2026-12-29 02:43:48.706108+00', 1);
INSERT INTO public.order_view VALUES ('ord_01a2bfaeb97076b0a6a28daaf4bce5a1', 'ada', 'pending', '', 'choreographed', '[{"sku": "choreographed", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}]', 4999, 'EUR', '{"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}', '2026-12-29 02:43:48.725725+00', '2026-12-29 02:43:48.725725+00', 1);
INSERT INTO public.order_view VALUES ('ord_01a2bfaeb98473a08697aaf269e77b61', 'ada', 'pending', '', 'tcc', '[{"sku": "tcc", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}]', 4999, 'EUR', '{"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}', '2026-12-29 02:43:48.745603+00', '2026-12-29 02:43:48.745603+00', 1);
INSERT INTO public.order_view VALUES ('ord_01a2bfaeb8ca7cd198e0427b70844f2b', 'ada', 'confirmed', '', 'twophase', '[{"sku": "twophase", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}]', 4999, 'EUR', '{"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}', '2026-12-29 02:43:48.560714+00', '2026-12-29 02:43:48.685783+00', 2);
INSERT INTO public.outbox OVERRIDING SYSTEM VALUE VALUES (4, 'orders:order:3', 4, 'evt_01a2bfaeb88372af8b54bc6fdafa3a4d', 'orders', 'shop.events.v1.OrderConfirmed', '/services/order', 'ord_01a2bfaeb7fb7c85b412552b36357055', '2026-12-29 02:43:48.483582+00', '00-3d52afd9ef2d77457cfbe65da61b12da-48b10aecf87a5fde-03', '\x0a246f72645f3031613262666165623766623763383562343132353532623336333537303535120c08e4bcccd90610b89abbe601', '2026-12-29 02:43:48.480215+00');
INSERT INTO public.outbox OVERRIDING SYSTEM VALUE VALUES (9, 'orders:order:1', 1, 'evt_01a2bfaeb9627585ad4574f2758d3294', 'orders', 'shop.events.v1.OrderPlaced', '/services/order', 'ord_01a2bfaeb95d70d5a999a6dcf15c85a8', '2026-12-29 02:43:48.706369+00', '00-fc7cf5ba153069faa1842c10eff4280a-78cd9e9d1dccc8b7-03', '\x0a246f72645f303161326266616562393564373064356139393961366463663135633835613812036164611a100a0c6f7263686573747261746564100122080887271203455552320c6f72636865737472617465643a0c08e4bcccd90610e0b4d9d002', '2026-12-29 02:43:48.702571+00');
INSERT INTO public.outbox OVERRIDING SYSTEM VALUE VALUES (10, 'orders:order:1', 2, 'evt_01a2bfaeb9757007ba585fbf3d892444', 'orders', 'shop.events.v1.OrderPlaced', '/services/order', 'ord_01a2bfaeb97076b0a6a28daaf4bce5a1', '2026-12-29 02:43:48.725997+00', '00-0244b8f729273a133cc5373c0ebab420-39e08d9fbc4815cc-03', '\x0a246f72645f303161326266616562393730373662306136613238646161663462636535613112036164611a110a0d63686f72656f677261706865641001220808872712034555522a200a0341646112054b616920311a0748616d62757267220532303435372a024445320d63686f72656f677261706865643a0c08e4bcccd90610c8de86da024a8e01317e61363435613765387e3771437a7a6975484d6c30664a324b494b786d72733534353041483276667458466f707342734d2d6b7a49506f454478313465494773547969654b7367584e473168767a6a5a517934516d32724f45694e4576413177414141414141414141414141414142736f76324c332d454667626348564a714a5269516e4a34476e7858636d3050b0ea01', '2026-12-29 02:43:48.721636+00');
INSERT INTO public.outbox OVERRIDING SYSTEM VALUE VALUES (5, 'orders:order:2', 1, 'evt_01a2bfaeb89275b7b8f97d42335c742f', 'orders', 'shop.events.v1.OrderPlaced', '/services/order', 'ord_01a2bfaeb88f759dbf0f0960f2c669ec', '2026-12-29 02:43:48.498712+00', '00-60b6591f3f8181b80184a6232f4269b6-89e7612dae1f4ddd-03', '\x0a246f72645f303161326266616562383866373539646266306630393630663263363639656312036164611a070a0374636310012208088727120345555232037463633a0c08e4bcccd90610d8a9d5ed01', '2026-12-29 02:43:48.496383+00');
INSERT INTO public.outbox OVERRIDING SYSTEM VALUE VALUES (6, 'orders:order:2', 2, 'evt_01a2bfaeb8bf73a79f7e67966f0347f4', 'orders', 'shop.events.v1.OrderConfirmed', '/services/order', 'ord_01a2bfaeb88f759dbf0f0960f2c669ec', '2026-12-29 02:43:48.543155+00', '00-60b6591f3f8181b80184a6232f4269b6-98f3afbfa80b75e7-03', '\x0a246f72645f3031613262666165623838663735396462663066303936306632633636396563120c08e4bcccd9061098c8f48202', '2026-12-29 02:43:48.540491+00');
INSERT INTO public.outbox OVERRIDING SYSTEM VALUE VALUES (7, 'orders:order:2', 3, 'evt_01a2bfaeb8d17e688677f1ae9eb57ac5', 'orders', 'shop.events.v1.OrderPlaced', '/services/order', 'ord_01a2bfaeb8ca7cd198e0427b70844f2b', '2026-12-29 02:43:48.561124+00', '00-04f482da525fa498969a3ade010b08c6-d79833d734958200-03', '\x0a246f72645f303161326266616562386361376364313938653034323762373038343466326212036164611a0c0a0874776f7068617365100122080887271203455552320874776f70686173653a0c08e4bcccd9061090a2af8b02', '2026-12-29 02:43:48.555692+00');
INSERT INTO public.outbox OVERRIDING SYSTEM VALUE VALUES (8, 'orders:order:2', 4, 'evt_01a2bfaeb94d779ea4e0b2c1ce8e425a', 'orders', 'shop.events.v1.OrderConfirmed', '/services/order', 'ord_01a2bfaeb8ca7cd198e0427b70844f2b', '2026-12-29 02:43:48.685978+00', '00-04f482da525fa498969a3ade010b08c6-a061b8bfc69945fc-03', '\x0a246f72645f3031613262666165623863613763643139386530343237623730383434663262120c08e4bcccd90610d8ef80c702', '2026-12-29 02:43:48.682715+00');
INSERT INTO public.outbox OVERRIDING SYSTEM VALUE VALUES (11, 'orders:order:3', 5, 'evt_01a2bfaeb98972a296516373c87104df', 'orders', 'shop.events.v1.OrderPlaced', '/services/order', 'ord_01a2bfaeb98473a08697aaf269e77b61', '2026-12-29 02:43:48.74597+00', '00-7702126e60b76631ad1f1e5c212de2b5-02306e2b455aef5b-03', '\x0a246f72645f303161326266616562393834373361303836393761616632363965373762363112036164611a070a0374636310012208088727120345555232037463633a0c08e4bcccd90610b8ffc3e302', '2026-12-29 02:43:48.741035+00');
INSERT INTO public.outbox_streams VALUES ('checkouts:order:0', 0, 0, '99242c5e-f30b-428b-b9e1-e7f9c9055b78');
INSERT INTO public.outbox_streams VALUES ('checkouts:order:1', 0, 0, 'd18c23e9-bbc5-49d8-9e6d-be61a61cd6d1');
INSERT INTO public.outbox_streams VALUES ('checkouts:order:2', 0, 0, '172ea293-e8c2-47f3-9320-f7ea80288dc3');
INSERT INTO public.outbox_streams VALUES ('checkouts:order:3', 0, 0, 'aba86e68-d5ff-4049-b8f1-6f95d55b81f2');
INSERT INTO public.outbox_streams VALUES ('orders:order:0', 0, 0, 'af9200bd-216b-47dd-8a71-dafd25c22f31');
INSERT INTO public.outbox_streams VALUES ('orders:order:2', 4, 0, '7905d4ab-0e94-41ba-b950-d3e65bf8d5c9');
INSERT INTO public.outbox_streams VALUES ('orders:order:1', 2, 0, 'eac87252-524a-443b-8750-2715259d3f31');
INSERT INTO public.outbox_streams VALUES ('orders:order:3', 5, 3, 'c1cf505d-999f-48df-8614-6f021e332b48');
INSERT INTO public.projections VALUES ('order_view', 11);
INSERT INTO public.replica_leases OVERRIDING SYSTEM VALUE VALUES (1, '718bcc34-4026531836 14397 718bcc34-6036523', '2026-12-29 02:43:53.667871+00');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb7027e97ba52b8d900f529c6', 1, '2026-12-29 02:43:48.155549+00', '{"type": "Started"}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb7027e97ba52b8d900f529c6', 2, '2026-12-29 02:43:48.155902+00', '{"step": "place-order", "type": "StepDone", "result": null}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb7027e97ba52b8d900f529c6', 3, '2026-12-29 02:43:48.175022+00', '{"step": "deduct-stock", "type": "StepDone", "result": {"lines": [{"sku": "orchestrated", "quantity": 1}]}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb7027e97ba52b8d900f529c6', 4, '2026-12-29 02:43:48.291235+00', '{"step": "charge", "type": "StepDone", "result": {"amount": {"currency": "EUR", "minor_units": "4999"}, "account_id": "ada", "payment_id": "pay_63338f5689137201445303bb465b40d0", "provider_reference": "ch_01a2bfaeb7937382bb95303dceca2508"}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb7027e97ba52b8d900f529c6', 5, '2026-12-29 02:43:48.313803+00', '{"step": "book-shipment", "type": "StepDone", "result": {"ship_date": "2026-12-30", "carrier_id": "gull-post", "shipment_id": "shp_01a2bfaeb7d07223a9fec35d2a9a2670"}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb7027e97ba52b8d900f529c6', 6, '2026-12-29 02:43:48.313881+00', '{"step": "confirm-order", "type": "PivotDecided"}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb7027e97ba52b8d900f529c6', 7, '2026-12-29 02:43:48.313881+00', '{"step": "confirm-order", "type": "StepDone", "result": {}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb7027e97ba52b8d900f529c6', 8, '2026-12-29 02:43:48.313881+00', '{"type": "Ended", "outcome": "completed"}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb88f759dbf0f0960f2c669ec', 1, '2026-12-29 02:43:48.502244+00', '{"type": "Started"}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb88f759dbf0f0960f2c669ec', 2, '2026-12-29 02:43:48.502451+00', '{"step": "place-order", "type": "StepDone", "result": null}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb88f759dbf0f0960f2c669ec', 3, '2026-12-29 02:43:48.52322+00', '{"step": "hold-stock", "type": "StepDone", "result": {"lines": [{"sku": "tcc", "quantity": 1}]}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb88f759dbf0f0960f2c669ec', 4, '2026-12-29 02:43:48.532705+00', '{"step": "hold-shipment", "type": "StepDone", "result": {"ship_date": "2026-12-30", "carrier_id": "gull-post", "shipment_id": "shp_01a2bfaeb8a87e198b88338f0ade2d1c"}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb88f759dbf0f0960f2c669ec', 5, '2026-12-29 02:43:48.539641+00', '{"step": "hold-payment", "type": "StepDone", "result": {"amount": {"currency": "EUR", "minor_units": "4999"}, "account_id": "ada", "payment_id": "pay_d31e6165c9410172321985ffa2f49529", "provider_reference": "ch_01a2bfaeb8a77fa2a5d9cb476d305887"}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb88f759dbf0f0960f2c669ec', 6, '2026-12-29 02:43:48.539758+00', '{"step": "decide-confirm", "type": "PivotDecided"}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb88f759dbf0f0960f2c669ec', 7, '2026-12-29 02:43:48.539758+00', '{"step": "decide-confirm", "type": "StepDone", "result": {}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb88f759dbf0f0960f2c669ec', 8, '2026-12-29 02:43:48.574173+00', '{"step": "confirm-stock", "type": "StepDone", "result": null}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb88f759dbf0f0960f2c669ec', 9, '2026-12-29 02:43:48.584531+00', '{"step": "confirm-shipment", "type": "StepDone", "result": null}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb88f759dbf0f0960f2c669ec', 10, '2026-12-29 02:43:48.607001+00', '{"step": "confirm-payment", "type": "StepDone", "result": null}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb88f759dbf0f0960f2c669ec', 11, '2026-12-29 02:43:48.60706+00', '{"type": "Ended", "outcome": "completed"}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb8ca7cd198e0427b70844f2b', 1, '2026-12-29 02:43:48.570371+00', '{"type": "Started"}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb8ca7cd198e0427b70844f2b', 2, '2026-12-29 02:43:48.570636+00', '{"step": "place-order", "type": "StepDone", "result": null}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb8ca7cd198e0427b70844f2b', 3, '2026-12-29 02:43:48.600776+00', '{"step": "prepare-stock", "type": "StepDone", "result": {"lines": [{"sku": "twophase", "quantity": 1}]}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb8ca7cd198e0427b70844f2b', 4, '2026-12-29 02:43:48.667305+00', '{"step": "prepare-payment", "type": "StepDone", "result": {"amount": {"currency": "EUR", "minor_units": "4999"}, "account_id": "ada", "payment_id": "pay_5f213e1d82652eaa6d6dbc0819e3dd62", "provider_reference": "ch_01a2bfaeb91d717e908580c128daf512"}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb8ca7cd198e0427b70844f2b', 5, '2026-12-29 02:43:48.681747+00', '{"step": "prepare-shipment", "type": "StepDone", "result": {"ship_date": "2026-12-30", "carrier_id": "gull-post", "shipment_id": "shp_01a2bfaeb9437dadb388e09a6cef5253"}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb8ca7cd198e0427b70844f2b', 6, '2026-12-29 02:43:48.681828+00', '{"step": "decide-commit", "type": "PivotDecided"}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb8ca7cd198e0427b70844f2b', 7, '2026-12-29 02:43:48.681828+00', '{"step": "decide-commit", "type": "StepDone", "result": {}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb8ca7cd198e0427b70844f2b', 8, '2026-12-29 02:43:48.720271+00', '{"step": "commit-stock", "type": "StepDone", "result": null}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb8ca7cd198e0427b70844f2b', 9, '2026-12-29 02:43:48.745386+00', '{"step": "commit-payment", "type": "StepDone", "result": null}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb95d70d5a999a6dcf15c85a8', 1, '2026-12-29 02:43:48.71187+00', '{"type": "Started"}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb95d70d5a999a6dcf15c85a8', 2, '2026-12-29 02:43:48.712073+00', '{"step": "place-order", "type": "StepDone", "result": null}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb95d70d5a999a6dcf15c85a8', 3, '2026-12-29 02:43:48.722751+00', '{"step": "deduct-stock", "type": "StepDone", "result": {"lines": [{"sku": "orchestrated", "quantity": 1}]}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb95d70d5a999a6dcf15c85a8', 4, '2026-12-29 02:43:48.760307+00', '{"step": "charge", "type": "StepDone", "result": {"amount": {"currency": "EUR", "minor_units": "4999"}, "account_id": "ada", "payment_id": "pay_5609e4d1b3515b477435877d390fefeb", "provider_reference": "ch_01a2bfaeb9867324aeb94b990ac8f68e"}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb98473a08697aaf269e77b61', 1, '2026-12-29 02:43:48.751655+00', '{"type": "Started"}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb98473a08697aaf269e77b61', 2, '2026-12-29 02:43:48.75204+00', '{"step": "place-order", "type": "StepDone", "result": null}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb98473a08697aaf269e77b61', 3, '2026-12-29 02:43:48.763897+00', '{"step": "hold-stock", "type": "StepDone", "result": {"lines": [{"sku": "tcc", "quantity": 1}]}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfaeb98473a08697aaf269e77b61', 4, '2026-12-29 02:43:48.788278+00', '{"step": "hold-payment", "type": "StepDone", "result": {"amount": {"currency": "EUR", "minor_units": "4999"}, "account_id": "ada", "payment_id": "pay_fdb8a9b92ef062dc500c64c61127766e", "provider_reference": "ch_01a2bfaeb9a47536b0ac61d9c34ac704"}}');
INSERT INTO public.sagas VALUES ('ord_01a2bfaeb7027e97ba52b8d900f529c6', 'checkout', 1, 'ended', '{"lines": [{"sku": "orchestrated", "quantity": 1}], "amount": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "customer_id": "ada"}', '00-6fc193f13edc1d8e70d5e8a899c73e76-2cf4ac9eb3eca88d-03', '2026-12-29 02:43:48.136998+00', '2026-12-29 02:43:48.313881+00', 'completed', '', 1, '{card}', 'commit', '', '');
INSERT INTO public.sagas VALUES ('ord_01a2bfaeb8ca7cd198e0427b70844f2b', 'checkout-twophase', 1, 'running', '{"card": "1~a645a7e8~7qCzziuHMl0fJ2KIKxmrs5450AH2vftXFopsBsM-kzIPoEDx14eIGsTyieKsgXNG1hvzjZQy4Qm2rOEiNEvA1wAAAAAAAAAAAAAABLCn3Cv6y3gg4UFAXxby2kDwa0gqwBo", "lines": [{"sku": "twophase", "quantity": 1}], "amount": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "customer_id": "ada"}', '00-04f482da525fa498969a3ade010b08c6-d79833d734958200-03', '2026-12-29 02:43:48.561241+00', '2026-12-29 02:43:48.561241+00', '', '', 1, '{card}', 'commit', '', '');
INSERT INTO public.sagas VALUES ('ord_01a2bfaeb88f759dbf0f0960f2c669ec', 'checkout-tcc', 1, 'ended', '{"lines": [{"sku": "tcc", "quantity": 1}], "amount": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "customer_id": "ada"}', '00-60b6591f3f8181b80184a6232f4269b6-89e7612dae1f4ddd-03', '2026-12-29 02:43:48.49881+00', '2026-12-29 02:43:48.60706+00', 'completed', '', 1, '{card}', 'commit', '', '');
INSERT INTO public.sagas VALUES ('ord_01a2bfaeb95d70d5a999a6dcf15c85a8', 'checkout', 1, 'running', '{"card": "1~a645a7e8~7qCzziuHMl0fJ2KIKxmrs5450AH2vftXFopsBsM-kzIPoEDx14eIGsTyieKsgXNG1hvzjZQy4Qm2rOEiNEvA1wAAAAAAAAAAAAAABVCizftOe-qDFylfBdkt64wEuU_MgJQ", "lines": [{"sku": "orchestrated", "quantity": 1}], "amount": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "customer_id": "ada"}', '00-fc7cf5ba153069faa1842c10eff4280a-78cd9e9d1dccc8b7-03', '2026-12-29 02:43:48.70645+00', '2026-12-29 02:43:48.70645+00', '', '', 1, '{card}', '', '', '');
INSERT INTO public.sagas VALUES ('ord_01a2bfaeb98473a08697aaf269e77b61', 'checkout-tcc', 1, 'running', '{"card": "1~a645a7e8~7qCzziuHMl0fJ2KIKxmrs5450AH2vftXFopsBsM-kzIPoEDx14eIGsTyieKsgXNG1hvzjZQy4Qm2rOEiNEvA1wAAAAAAAAAAAAAABxfyJ82h3FZatRB6_NKN_5q-AmlFJ4w", "lines": [{"sku": "tcc", "quantity": 1}], "amount": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "customer_id": "ada"}', '00-7702126e60b76631ad1f1e5c212de2b5-02306e2b455aef5b-03', '2026-12-29 02:43:48.746099+00', '2026-12-29 02:43:48.746099+00', '', '', 1, '{card}', '', '', '');
SELECT pg_catalog.setval('public.choreography_log_number_seq', 5, true);
SELECT pg_catalog.setval('public.deferred_messages_message_id_seq', 1, false);
SELECT pg_catalog.setval('public.events_sequence_seq', 11, true);
SELECT pg_catalog.setval('public.message_actions_action_id_seq', 1, false);
SELECT pg_catalog.setval('public.outbox_sequence_seq', 11, true);
SELECT pg_catalog.setval('public.replica_leases_token_seq', 1, true);
ALTER TABLE ONLY public.alembic_version
    ADD CONSTRAINT alembic_version_pkc PRIMARY KEY (version_num);
ALTER TABLE ONLY public.barrier
    ADD CONSTRAINT barrier_pkey PRIMARY KEY (transaction_id, step, operation);
ALTER TABLE ONLY public.barrier_purge_watermark
    ADD CONSTRAINT barrier_purge_watermark_pkey PRIMARY KEY (after);
ALTER TABLE ONLY public.catalogue
    ADD CONSTRAINT catalogue_pkey PRIMARY KEY (sku);
ALTER TABLE ONLY public.choreographies
    ADD CONSTRAINT choreographies_pkey PRIMARY KEY (order_id);
ALTER TABLE ONLY public.choreography_log
    ADD CONSTRAINT choreography_log_pkey PRIMARY KEY (order_id, number);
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
ALTER TABLE ONLY public.order_view
    ADD CONSTRAINT order_view_pkey PRIMARY KEY (order_id);
ALTER TABLE ONLY public.outbox
    ADD CONSTRAINT outbox_pkey PRIMARY KEY (sequence);
ALTER TABLE ONLY public.outbox_streams
    ADD CONSTRAINT outbox_streams_pkey PRIMARY KEY (stream);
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
CREATE INDEX choreographies_by_id ON public.choreographies USING btree (order_id) WHERE (status <> 'ended'::text);
CREATE INDEX choreographies_due ON public.choreographies USING btree (deadline_at) WHERE (status = ANY (ARRAY['running'::text, 'aborted'::text]));
CREATE INDEX deferred_messages_by_subject ON public.deferred_messages USING btree (consumer_group, subject, message_id);
CREATE UNIQUE INDEX events_by_sequence ON public.events USING btree (sequence);
CREATE INDEX holds_by_expiry ON public.holds USING btree (expires_at);
CREATE INDEX operator_actions_by_transaction ON public.operator_actions USING btree (transaction_id, action_id);
CREATE UNIQUE INDEX operator_actions_idempotency_key ON public.operator_actions USING btree (idempotency_key) WHERE (NOT rejected);
CREATE UNIQUE INDEX operator_actions_rejected ON public.operator_actions USING btree (idempotency_key, fingerprint, outcome) WHERE rejected;
CREATE INDEX order_view_by_customer ON public.order_view USING btree (customer_id, order_id);
CREATE INDEX order_view_naive ON public.order_view USING btree (order_id) WHERE (coordination = 'naive'::text);
CREATE UNIQUE INDEX outbox_by_stream_number ON public.outbox USING btree (stream, number) WHERE (number IS NOT NULL);
CREATE INDEX outbox_unnumbered ON public.outbox USING btree (sequence) WHERE (number IS NULL);
CREATE INDEX sagas_parked ON public.sagas USING btree (updated_at) WHERE (status = 'parked'::text);
CREATE INDEX sagas_parked_by_id ON public.sagas USING btree (saga_id) WHERE (status = 'parked'::text);
CREATE INDEX sagas_unfinished ON public.sagas USING btree (saga_id) WHERE (status = ANY (ARRAY['running'::text, 'compensating'::text]));
CREATE TRIGGER events_lock_watermark BEFORE INSERT ON public.events FOR EACH STATEMENT EXECUTE FUNCTION public.lock_event_watermark();
