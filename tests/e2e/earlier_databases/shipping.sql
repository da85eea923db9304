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
CREATE TABLE public.capacity_days (
    carrier_id text NOT NULL COLLATE pg_catalog."C",
    zone text NOT NULL COLLATE pg_catalog."C",
    ship_date date NOT NULL,
    booked integer NOT NULL,
    capacity integer NOT NULL,
    CONSTRAINT capacity_days_booked_check CHECK ((booked >= 0)),
    CONSTRAINT capacity_days_not_overbooked CHECK ((booked <= capacity))
)
WITH (fillfactor='20');
CREATE TABLE public.carrier_zones (
    carrier_id text NOT NULL COLLATE pg_catalog."C",
    zone text NOT NULL COLLATE pg_catalog."C",
    parcels_per_day integer NOT NULL,
    CONSTRAINT carrier_zones_parcels_per_day_check CHECK ((parcels_per_day >= 0))
);
CREATE TABLE public.carriers (
    carrier_id text NOT NULL COLLATE pg_catalog."C",
    name text NOT NULL COLLATE pg_catalog."C"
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
CREATE TABLE public.shipments (
    shipment_id text NOT NULL COLLATE pg_catalog."C",
    transaction_id text NOT NULL COLLATE pg_catalog."C",
    carrier_id text NOT NULL COLLATE pg_catalog."C",
    zone text NOT NULL COLLATE pg_catalog."C",
    ship_date date NOT NULL,
    parcels integer NOT NULL,
    address jsonb NOT NULL,
    status text NOT NULL COLLATE pg_catalog."C",
    label text NOT NULL COLLATE pg_catalog."C",
    booked_at timestamp with time zone NOT NULL,
    CONSTRAINT shipments_status_check CHECK ((status = ANY (ARRAY['held'::text, 'booked'::text, 'released'::text, 'dispatched'::text, 'cancelled'::text])))
)
WITH (fillfactor='85');
CREATE TABLE public.snapshots (
    stream_id text NOT NULL COLLATE pg_catalog."C",
    stream_type text NOT NULL COLLATE pg_catalog."C",
    version integer NOT NULL,
    schema text NOT NULL COLLATE pg_catalog."C",
    state json NOT NULL
);
COMMENT ON TABLE public.snapshots IS 'Managed by Dockyard';
INSERT INTO public.alembic_version VALUES ('v1');
INSERT INTO public.barrier VALUES ('key:53eb813c8c030469733ad575f0ebbec01761052c', 'create-carrier', 'do', '\x7b0fa953045baa40e6c3de3631b6a42b96a46b384e4e7199058295369cfaeb28', '\x7b227061796c6f6164223a22227d', 'do', '2026-12-29 02:55:04.765877+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('key:be7e09d460e3b808aad6dea3825db3eef270c3f9', 'create-carrier', 'do', '\x7b0fa953045baa40e6c3de3631b6a42b96a46b384e4e7199058295369cfaeb28', '\x7b227061796c6f6164223a22227d', 'do', '2026-12-29 02:55:04.827847+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('key:4343eda3d3ca7a6cd8612c4fee72cc7e5cfe73cd', 'create-carrier', 'do', '\x7b0fa953045baa40e6c3de3631b6a42b96a46b384e4e7199058295369cfaeb28', '\x7b227061796c6f6164223a22227d', 'do', '2026-12-29 02:55:04.861932+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('key:fbc5b71ecd9c8bd00d82a9846e3ee97f576632f7', 'create-carrier', 'do', '\x7b0fa953045baa40e6c3de3631b6a42b96a46b384e4e7199058295369cfaeb28', '\x7b227061796c6f6164223a22227d', 'do', '2026-12-29 02:55:04.895707+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('ord_01a2bfb912ab7471b8b5c5eb68239d0c', 'book-shipment', 'do', '\xce672a9dce747b229512c31bdb9b13f70380ed9886c6eea72484420551457b99', '\x7b227061796c6f6164223a224369527a614842664d4446684d6d4a6d596a6b784d7a59794e325a6b596d46694f574e68595749325a6a466b4e5441354e54495343576431624777746347397a64426f4b4d6a41794e6930784d69307a4d413d3d227d', 'do', '2026-12-29 02:55:07.098839+00', 'immediate', 'book-shipment', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfb9138d7067a1cb54915ffc21e4', 'book-shipment', 'do', '\xce672a9dce747b229512c31bdb9b13f70380ed9886c6eea72484420551457b99', '\x7b227061796c6f6164223a224369527a614842664d4446684d6d4a6d596a6b784e44457a4e7a63304d7a6b305a5445794d6a566d4f574d334f5746684e6a555343576431624777746347397a64426f4b4d6a41794e6930784d69307a4d413d3d227d', 'do', '2026-12-29 02:55:07.2659+00', 'immediate', 'book-shipment', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfb914357a408ad9e159a9fe8505', 'book-shipment', 'do', '\xce672a9dce747b229512c31bdb9b13f70380ed9886c6eea72484420551457b99', '\x7b227061796c6f6164223a224369527a614842664d4446684d6d4a6d596a6b784e44526c4e7a55354f57466d5a446332595451355a4455354d474e6a4e574d5343576431624777746347397a64426f4b4d6a41794e6930784d69307a4d413d3d227d', 'do', '2026-12-29 02:55:07.334436+00', 'reserve', 'book-shipment', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfb914357a408ad9e159a9fe8505', 'book-shipment', 'confirm', '\x1eb7a40766c2c60c76a397d6840c10dcf690086534815e547a22131eb543fd69', '\x7b227061796c6f6164223a224369527a614842664d4446684d6d4a6d596a6b784e44526c4e7a55354f57466d5a446332595451355a4455354d474e6a4e574d5343576431624777746347397a64426f4b4d6a41794e6930784d69307a4d413d3d227d', 'confirm', '2026-12-29 02:55:07.390224+00', 'reserve', 'book-shipment', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfb9148076a29a01d61c8e5e0db1', 'book-shipment', 'do', '\xce672a9dce747b229512c31bdb9b13f70380ed9886c6eea72484420551457b99', '\x7b227061796c6f6164223a224369527a614842664d4446684d6d4a6d596a6b784e47566c4e7a41354e446b7a4d444a6c4e57466a4e6a637a4e47566d4e6a675343576431624777746347397a64426f4b4d6a41794e6930784d69307a4d413d3d227d', 'do', '2026-12-29 02:55:07.495822+00', 'prepare', 'book-shipment', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfb9148076a29a01d61c8e5e0db1', 'book-shipment', 'confirm', '\x1eb7a40766c2c60c76a397d6840c10dcf690086534815e547a22131eb543fd69', '\x7b227061796c6f6164223a224369527a614842664d4446684d6d4a6d596a6b784e47566c4e7a41354e446b7a4d444a6c4e57466a4e6a637a4e47566d4e6a675343576431624777746347397a64426f4b4d6a41794e6930784d69307a4d413d3d227d', 'confirm', '2026-12-29 02:55:07.525245+00', 'prepare', 'book-shipment', 'order');
INSERT INTO public.capacity_days VALUES ('gull-post', 'DE', '2026-12-31', 0, 100000);
INSERT INTO public.capacity_days VALUES ('gull-post', 'DE', '2027-01-01', 0, 100000);
INSERT INTO public.capacity_days VALUES ('gull-post', 'DE', '2027-01-02', 0, 100000);
INSERT INTO public.capacity_days VALUES ('gull-post', 'DE', '2027-01-03', 0, 100000);
INSERT INTO public.capacity_days VALUES ('gull-post', 'DE', '2027-01-04', 0, 100000);
INSERT INTO public.capacity_days VALUES ('gull-post', 'DE', '2027-01-05', 0, 100000);
INSERT INTO public.capacity_days VALUES ('gull-post', 'DE', '2026-12-30', 4, 100000);
INSERT INTO public.carrier_zones VALUES ('gull-post', 'DE', 100000);
INSERT INTO public.carriers VALUES ('gull-post', 'Gull Post');
INSERT INTO public.coordinator_heartbeat VALUES ('-infinity');
INSERT INTO public.dockyard_version VALUES ('v2');
INSERT INTO public.inbox VALUES ('shipping-orders', 'orders:order:0', 0);
INSERT INTO public.inbox VALUES ('shipping-orders', 'orders:order:3', 0);
INSERT INTO public.inbox VALUES ('shipping-checkouts', 'checkouts:inventory:0', 0);
INSERT INTO public.inbox VALUES ('shipping-checkouts', 'checkouts:inventory:1', 0);
INSERT INTO public.inbox VALUES ('shipping-checkouts', 'checkouts:inventory:3', 0);
INSERT INTO public.inbox VALUES ('shipping-checkouts', 'checkouts:order:0', 0);
INSERT INTO public.inbox VALUES ('shipping-checkouts', 'checkouts:order:1', 0);
INSERT INTO public.inbox VALUES ('shipping-checkouts', 'checkouts:order:2', 0);
INSERT INTO public.inbox VALUES ('shipping-checkouts', 'checkouts:order:3', 0);
INSERT INTO public.inbox VALUES ('shipping-checkouts', 'checkouts:payment:0', 0);
INSERT INTO public.inbox VALUES ('shipping-checkouts', 'checkouts:payment:1', 0);
INSERT INTO public.inbox VALUES ('shipping-checkouts', 'checkouts:payment:3', 0);
INSERT INTO public.inbox VALUES ('shipping-checkouts', 'checkouts:shipping:0', 0);
INSERT INTO public.inbox VALUES ('shipping-checkouts', 'checkouts:shipping:1', 0);
INSERT INTO public.inbox VALUES ('shipping-checkouts', 'checkouts:shipping:3', 0);
INSERT INTO public.inbox VALUES ('shipping-orders', 'orders:order:1', 2);
INSERT INTO public.inbox VALUES ('shipping-checkouts', 'checkouts:inventory:2', 1);
INSERT INTO public.inbox VALUES ('shipping-checkouts', 'checkouts:payment:2', 1);
INSERT INTO public.inbox VALUES ('shipping-orders', 'orders:order:2', 6);
INSERT INTO public.inbox VALUES ('shipping-checkouts', 'checkouts:shipping:2', 1);
INSERT INTO public.outbox OVERRIDING SYSTEM VALUE VALUES (1, 'checkouts:shipping:2', 1, 'evt_01a2bfb914187d209209e4ad08c7463d', 'checkouts', 'shop.events.v1.ShipmentBooked', '/services/shipping', 'ord_01a2bfb9138d7067a1cb54915ffc21e4', '2026-12-29 02:55:07.28895+00', '00-c761c292c6e15cb1019d015add60063a-6bcad14950c92946-03', '\x0a246f72645f303161326266623931333864373036376131636235343931356666633231653412247368705f30316132626662393134313337373433393465313232356639633739616136351a0c088bc2ccd90610d0fdde8901', '2026-12-29 02:55:07.2659+00');
INSERT INTO public.outbox_streams VALUES ('checkouts:shipping:0', 0, 0, 'd83feae3-f82b-474c-8662-a1f0293962dd');
INSERT INTO public.outbox_streams VALUES ('checkouts:shipping:1', 0, 0, 'b9f8cd4a-e342-467a-b8e0-0ab2ff8c2fa4');
INSERT INTO public.outbox_streams VALUES ('checkouts:shipping:3', 0, 0, '6566a125-1737-40cd-badb-70cd871a0481');
INSERT INTO public.outbox_streams VALUES ('shipments:shipping:0', 0, 0, 'd14d7045-e36e-45b6-b2f7-df21f4359510');
INSERT INTO public.outbox_streams VALUES ('shipments:shipping:1', 0, 0, 'b1f037dd-a24d-4c96-a125-3435a054998f');
INSERT INTO public.outbox_streams VALUES ('shipments:shipping:2', 0, 0, 'e0541497-3745-4358-b200-31f764c96058');
INSERT INTO public.outbox_streams VALUES ('shipments:shipping:3', 0, 0, '1e7790af-d31b-40eb-be21-c3b3e5feaa84');
INSERT INTO public.outbox_streams VALUES ('checkouts:shipping:2', 1, 0, 'cb03a8b5-5eee-4286-bdda-f75de242fc8f');
INSERT INTO public.shipments VALUES ('shp_01a2bfb913627fdbab9caab6f1d50952', 'ord_01a2bfb912ab7471b8b5c5eb68239d0c', 'gull-post', 'DE', '2026-12-30', 1, '{"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}', 'released', 'GULL-POST-20261230-AAB6F1D50952', '2026-12-29 02:55:07.106416+00');
INSERT INTO public.shipments VALUES ('shp_01a2bfb91413774394e1225f9c79aa65', 'ord_01a2bfb9138d7067a1cb54915ffc21e4', 'gull-post', 'DE', '2026-12-30', 1, '{"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}', 'released', 'GULL-POST-20261230-225F9C79AA65', '2026-12-29 02:55:07.28338+00');
INSERT INTO public.shipments VALUES ('shp_01a2bfb9144e7599afd76a49d590cc5c', 'ord_01a2bfb914357a408ad9e159a9fe8505', 'gull-post', 'DE', '2026-12-30', 1, '{"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}', 'released', 'GULL-POST-20261230-6A49D590CC5C', '2026-12-29 02:55:07.342809+00');
INSERT INTO public.shipments VALUES ('shp_01a2bfb914ee70949302e5ac6734ef68', 'ord_01a2bfb9148076a29a01d61c8e5e0db1', 'gull-post', 'DE', '2026-12-30', 1, '{"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}', 'released', 'GULL-POST-20261230-E5AC6734EF68', '2026-12-29 02:55:07.502608+00');
SELECT pg_catalog.setval('public.deferred_messages_message_id_seq', 1, false);
SELECT pg_catalog.setval('public.events_sequence_seq', 1, false);
SELECT pg_catalog.setval('public.message_actions_action_id_seq', 1, false);
SELECT pg_catalog.setval('public.outbox_sequence_seq', 1, true);
SELECT pg_catalog.setval('public.replica_leases_token_seq', 1, false);
ALTER TABLE ONLY public.alembic_version
    ADD CONSTRAINT alembic_version_pkc PRIMARY KEY (version_num);
ALTER TABLE ONLY public.barrier
    ADD CONSTRAINT barrier_pkey PRIMARY KEY (transaction_id, step, operation);
ALTER TABLE ONLY public.barrier_purge_watermark
    ADD CONSTRAINT barrier_purge_watermark_pkey PRIMARY KEY (after);
ALTER TABLE ONLY public.capacity_days
    ADD CONSTRAINT capacity_days_pkey PRIMARY KEY (carrier_id, zone, ship_date);
ALTER TABLE ONLY public.carrier_zones
    ADD CONSTRAINT carrier_zones_pkey PRIMARY KEY (carrier_id, zone);
ALTER TABLE ONLY public.carriers
    ADD CONSTRAINT carriers_pkey PRIMARY KEY (carrier_id);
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
ALTER TABLE ONLY public.replica_leases
    ADD CONSTRAINT replica_leases_pkey PRIMARY KEY (token);
ALTER TABLE ONLY public.saga_log
    ADD CONSTRAINT saga_log_pkey PRIMARY KEY (saga_id, seq);
ALTER TABLE ONLY public.sagas
    ADD CONSTRAINT sagas_pkey PRIMARY KEY (saga_id);
ALTER TABLE ONLY public.shipments
    ADD CONSTRAINT shipments_pkey PRIMARY KEY (shipment_id);
ALTER TABLE ONLY public.shipments
    ADD CONSTRAINT shipments_transaction_id_key UNIQUE (transaction_id);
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
CREATE INDEX sagas_parked ON public.sagas USING btree (updated_at) WHERE (status = 'parked'::text);
CREATE INDEX sagas_parked_by_id ON public.sagas USING btree (saga_id) WHERE (status = 'parked'::text);
CREATE INDEX sagas_unfinished ON public.sagas USING btree (saga_id) WHERE (status = ANY (ARRAY['running'::text, 'compensating'::text]));
CREATE TRIGGER events_lock_watermark BEFORE INSERT ON public.events FOR EACH STATEMENT EXECUTE FUNCTION public.lock_event_watermark();
ALTER TABLE ONLY public.capacity_days
    ADD CONSTRAINT capacity_days_carrier_id_zone_fkey FOREIGN KEY (carrier_id, zone) REFERENCES public.carrier_zones(carrier_id, zone);
ALTER TABLE ONLY public.carrier_zones
    ADD CONSTRAINT carrier_zones_carrier_id_fkey FOREIGN KEY (carrier_id) REFERENCES public.carriers(carrier_id);
