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
CREATE TABLE public.charges (
    charge_id text NOT NULL COLLATE pg_catalog."C",
    key text NOT NULL COLLATE pg_catalog."C",
    reference text NOT NULL COLLATE pg_catalog."C",
    amount_minor bigint NOT NULL,
    currency text NOT NULL COLLATE pg_catalog."C",
    refunded_minor bigint DEFAULT 0 NOT NULL,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    capture boolean DEFAULT true NOT NULL,
    status text DEFAULT 'captured'::text NOT NULL COLLATE pg_catalog."C",
    CONSTRAINT charges_amount_minor_check CHECK ((amount_minor > 0)),
    CONSTRAINT charges_check CHECK (((refunded_minor >= 0) AND (refunded_minor <= amount_minor))),
    CONSTRAINT charges_refunded_captured CHECK (((refunded_minor = 0) OR (status = 'captured'::text))),
    CONSTRAINT charges_status_check CHECK ((status = ANY (ARRAY['authorised'::text, 'captured'::text, 'voided'::text])))
)
WITH (fillfactor='80');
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
CREATE TABLE public.refunds (
    key text NOT NULL COLLATE pg_catalog."C",
    charge_id text NOT NULL COLLATE pg_catalog."C",
    amount_minor bigint NOT NULL,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    CONSTRAINT refunds_amount_minor_check CHECK ((amount_minor > 0))
);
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
INSERT INTO public.charges VALUES ('ch_01a2bfb9132c77eb84a0a270f993bdc2', 'pay_2e028847e16443c1cb1e6ca7071448f8', 'pay_2e028847e16443c1cb1e6ca7071448f8', 4999, 'EUR', 0, '2026-12-29 02:55:07.064349+00', true, 'captured');
INSERT INTO public.charges VALUES ('ch_01a2bfb913e97ae099b5093b100fb03d', 'pay_824481f85238e5f79472193d35133e34', 'pay_824481f85238e5f79472193d35133e34', 4999, 'EUR', 0, '2026-12-29 02:55:07.242287+00', true, 'captured');
INSERT INTO public.charges VALUES ('ch_01a2bfb914607932bd55574d1c2a0e4d', 'pay_15cebf0482b892835d2553c9f8ee7223', 'pay_15cebf0482b892835d2553c9f8ee7223', 4999, 'EUR', 0, '2026-12-29 02:55:07.361076+00', false, 'captured');
INSERT INTO public.charges VALUES ('ch_01a2bfb914c870c18ff3110f554ba237', 'pay_24c325298a1bfe5013cf5e37f29b48a0', 'pay_24c325298a1bfe5013cf5e37f29b48a0', 4999, 'EUR', 0, '2026-12-29 02:55:07.464743+00', false, 'captured');
INSERT INTO public.charges VALUES ('ch_01a2bfb91aff79faad171b31c7bb8775', 'pay_8f6450b0ff9d38b1e12839f718adefb8', 'pay_8f6450b0ff9d38b1e12839f718adefb8', 4999, 'EUR', 0, '2026-12-29 02:55:09.055876+00', true, 'captured');
INSERT INTO public.charges VALUES ('ch_01a2bfb91b1f781ca20bc4e83ca079f0', 'pay_c87e1860a43340253dcfd8e6fdffd250', 'pay_c87e1860a43340253dcfd8e6fdffd250', 4999, 'EUR', 0, '2026-12-29 02:55:09.088328+00', true, 'captured');
INSERT INTO public.charges VALUES ('ch_01a2bfb91b2a78219e0abfba51309ada', 'pay_bf18b2ed88948a1899983bb97c7786bb', 'pay_bf18b2ed88948a1899983bb97c7786bb', 4999, 'EUR', 0, '2026-12-29 02:55:09.098708+00', false, 'authorised');
INSERT INTO public.coordinator_heartbeat VALUES ('-infinity');
INSERT INTO public.dockyard_version VALUES ('v2');
SELECT pg_catalog.setval('public.deferred_messages_message_id_seq', 1, false);
SELECT pg_catalog.setval('public.events_sequence_seq', 1, false);
SELECT pg_catalog.setval('public.message_actions_action_id_seq', 1, false);
SELECT pg_catalog.setval('public.outbox_sequence_seq', 1, false);
SELECT pg_catalog.setval('public.replica_leases_token_seq', 1, false);
ALTER TABLE ONLY public.alembic_version
    ADD CONSTRAINT alembic_version_pkc PRIMARY KEY (version_num);
ALTER TABLE ONLY public.barrier
    ADD CONSTRAINT barrier_pkey PRIMARY KEY (transaction_id, step, operation);
ALTER TABLE ONLY public.barrier_purge_watermark
    ADD CONSTRAINT barrier_purge_watermark_pkey PRIMARY KEY (after);
ALTER TABLE ONLY public.charges
    ADD CONSTRAINT charges_key_key UNIQUE (key);
ALTER TABLE ONLY public.charges
    ADD CONSTRAINT charges_pkey PRIMARY KEY (charge_id);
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
ALTER TABLE ONLY public.projections
    ADD CONSTRAINT projections_pkey PRIMARY KEY (name);
ALTER TABLE ONLY public.quarantined_streams
    ADD CONSTRAINT quarantined_streams_pkey PRIMARY KEY (projection, stream_id);
ALTER TABLE ONLY public.refunds
    ADD CONSTRAINT refunds_pkey PRIMARY KEY (key);
ALTER TABLE ONLY public.replica_leases
    ADD CONSTRAINT replica_leases_pkey PRIMARY KEY (token);
ALTER TABLE ONLY public.saga_log
    ADD CONSTRAINT saga_log_pkey PRIMARY KEY (saga_id, seq);
ALTER TABLE ONLY public.sagas
    ADD CONSTRAINT sagas_pkey PRIMARY KEY (saga_id);
ALTER TABLE ONLY public.snapshots
    ADD CONSTRAINT snapshots_pkey PRIMARY KEY (stream_id, stream_type);
CREATE INDEX barrier_keys_by_age ON public.barrier USING btree (created_at) WHERE (transaction_id ~~ 'key:%'::text);
CREATE INDEX charges_by_reference ON public.charges USING btree (reference);
CREATE INDEX deferred_messages_by_subject ON public.deferred_messages USING btree (consumer_group, subject, message_id);
CREATE UNIQUE INDEX events_by_sequence ON public.events USING btree (sequence);
CREATE INDEX holds_by_expiry ON public.holds USING btree (expires_at);
CREATE INDEX operator_actions_by_transaction ON public.operator_actions USING btree (transaction_id, action_id);
CREATE UNIQUE INDEX operator_actions_idempotency_key ON public.operator_actions USING btree (idempotency_key) WHERE (NOT rejected);
CREATE UNIQUE INDEX operator_actions_rejected ON public.operator_actions USING btree (idempotency_key, fingerprint, outcome) WHERE rejected;
CREATE UNIQUE INDEX outbox_by_stream_number ON public.outbox USING btree (stream, number) WHERE (number IS NOT NULL);
CREATE INDEX outbox_unnumbered ON public.outbox USING btree (sequence) WHERE (number IS NULL);
CREATE INDEX sagas_parked ON public.sagas USING btree (updated_at) WHERE (status = 'parked'::text);
CREATE INDEX sagas_parked_by_id ON public.sagas USING btree (saga_id) WHERE (status = 'parked'::text);
CREATE INDEX sagas_unfinished ON public.sagas USING btree (saga_id) WHERE (status = ANY (ARRAY['running'::text, 'compensating'::text]));
CREATE TRIGGER events_lock_watermark BEFORE INSERT ON public.events FOR EACH STATEMENT EXECUTE FUNCTION public.lock_event_watermark();
ALTER TABLE ONLY public.refunds
    ADD CONSTRAINT refunds_charge_id_fkey FOREIGN KEY (charge_id) REFERENCES public.charges(charge_id);
