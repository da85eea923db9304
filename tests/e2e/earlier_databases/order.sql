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
INSERT INTO public.barrier VALUES ('key:c0da40e01cdf5199de0b3903ad201cd9f1802c3d', 'place-order', 'do', '\xc2b60ba0864be361299806cca2b162b1d052d57194900a9aa2fc920d2689a7f7', '\x7b227061796c6f6164223a2265794a76636d526c636c39705a434936496d39795a4638774d574579596d5a694f544579595749334e446378596a68694e574d315a5749324f44497a4f57517759794973496e5a6c636e4e70623234694f6a4639227d', 'do', '2026-12-29 02:55:06.938628+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('saga:ord_01a2bfb912ab7471b8b5c5eb68239d0c', 'confirm-order', 'do', '\x', '\x7b7d', 'do', '2026-12-29 02:55:07.116108+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('key:e069fd0e70aa627b29767b9a715086b8406691ed', 'place-order', 'do', '\x0b6ffea6365e59f56b229bc5d7360205f664cf9aeb7cab1facabd45cc8295883', '\x7b227061796c6f6164223a2265794a76636d526c636c39705a434936496d39795a4638774d574579596d5a694f54457a4f4751334d4459335954466a596a55304f5445315a6d5a6a4d6a466c4e434973496e5a6c636e4e70623234694f6a4639227d', 'do', '2026-12-29 02:55:07.150293+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('key:64bffe98184db558dd714890b201a6808d702a60', 'place-order', 'do', '\xf1be72b36390e257c15e8a1d5b0acddf2b9e6bc6b6e13fd5d4a11e8118c2c748', '\x7b227061796c6f6164223a2265794a76636d526c636c39705a434936496d39795a4638774d574579596d5a694f5445304d7a5533595451774f47466b4f5755784e546c684f575a6c4f4455774e534973496e5a6c636e4e70623234694f6a4639227d', 'do', '2026-12-29 02:55:07.318841+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('saga:ord_01a2bfb914357a408ad9e159a9fe8505', 'confirm-order', 'do', '\x', '\x7b7d', 'do', '2026-12-29 02:55:07.376374+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('key:16e635512be99e3a2eb01dc6f715b2188718ad1e', 'place-order', 'do', '\x0ae023edd09067f5ddcb0afc02c61b5ddb133f2394692ebb55490a161f43d9b7', '\x7b227061796c6f6164223a2265794a76636d526c636c39705a434936496d39795a4638774d574579596d5a694f5445304f4441334e6d45794f5745774d5751324d574d345a54566c4d4752694d534973496e5a6c636e4e70623234694f6a4639227d', 'do', '2026-12-29 02:55:07.393222+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('saga:ord_01a2bfb9148076a29a01d61c8e5e0db1', 'confirm-order', 'do', '\x', '\x7b7d', 'do', '2026-12-29 02:55:07.5095+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('key:7e03aed0ae78d47829dfd60950c3b667459ea2c4', 'place-order', 'do', '\xc2b60ba0864be361299806cca2b162b1d052d57194900a9aa2fc920d2689a7f7', '\x7b227061796c6f6164223a2265794a76636d526c636c39705a434936496d39795a4638774d574579596d5a694f5446685a4755335a444977596a646c4e6d59335954646b4d6d59775a4459324d794973496e5a6c636e4e70623234694f6a4639227d', 'do', '2026-12-29 02:55:09.023701+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('key:06536acdb97c3ecc543c5067c4e3a3bf94ad360a', 'place-order', 'do', '\x0b6ffea6365e59f56b229bc5d7360205f664cf9aeb7cab1facabd45cc8295883', '\x7b227061796c6f6164223a2265794a76636d526c636c39705a434936496d39795a4638774d574579596d5a694f5446685a57513359325177596d52684d5759784d32466d59574577593251304f534973496e5a6c636e4e70623234694f6a4639227d', 'do', '2026-12-29 02:55:09.038831+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('key:fb391ff043889d2ca056249ebc3898a94604851e', 'place-order', 'do', '\xf1be72b36390e257c15e8a1d5b0acddf2b9e6bc6b6e13fd5d4a11e8118c2c748', '\x7b227061796c6f6164223a2265794a76636d526c636c39705a434936496d39795a4638774d574579596d5a694f5446685a6d4d33595745344f5759775a47466c4d6a5a6d4d7a41304d57497759694973496e5a6c636e4e70623234694f6a4639227d', 'do', '2026-12-29 02:55:09.053641+00', 'immediate', '', '');
INSERT INTO public.catalogue VALUES ('orchestrated', 'orchestrated', 4999, 'EUR', 1, NULL, NULL);
INSERT INTO public.catalogue VALUES ('choreographed', 'choreographed', 4999, 'EUR', 1, NULL, NULL);
INSERT INTO public.catalogue VALUES ('tcc', 'tcc', 4999, 'EUR', 1, NULL, NULL);
INSERT INTO public.catalogue VALUES ('twophase', 'twophase', 4999, 'EUR', 1, NULL, NULL);
INSERT INTO public.choreographies VALUES ('ord_01a2bfb9138d7067a1cb54915ffc21e4', '00-c761c292c6e15cb1019d015add60063a-dd8cb4da5466135d-03', 'ended', '2026-12-29 02:55:07.152659+00', '2026-12-29 02:55:07.305812+00', '2026-12-29 02:55:37.303524+00', 'ShipmentBooked', '');
INSERT INTO public.choreographies VALUES ('ord_01a2bfb91aed7cd0bda1f13afaa0cd49', '00-33057238f1c4c0ab49d1e238143fb68f-659f4a1bd4d46810-03', 'running', '2026-12-29 02:55:09.043191+00', '2026-12-29 02:55:09.111856+00', '2026-12-29 02:55:39.111856+00', 'PaymentCharged', '');
INSERT INTO public.choreography_log OVERRIDING SYSTEM VALUE VALUES ('ord_01a2bfb9138d7067a1cb54915ffc21e4', 1, '2026-12-29 02:55:07.212413+00', 'StockDeducted', '');
INSERT INTO public.choreography_log OVERRIDING SYSTEM VALUE VALUES ('ord_01a2bfb9138d7067a1cb54915ffc21e4', 2, '2026-12-29 02:55:07.268321+00', 'PaymentCharged', 'pay_824481f85238e5f79472193d35133e34');
INSERT INTO public.choreography_log OVERRIDING SYSTEM VALUE VALUES ('ord_01a2bfb9138d7067a1cb54915ffc21e4', 3, '2026-12-29 02:55:07.303875+00', 'ShipmentBooked', 'shp_01a2bfb91413774394e1225f9c79aa65');
INSERT INTO public.choreography_log OVERRIDING SYSTEM VALUE VALUES ('ord_01a2bfb91aed7cd0bda1f13afaa0cd49', 4, '2026-12-29 02:55:09.076713+00', 'StockDeducted', '');
INSERT INTO public.choreography_log OVERRIDING SYSTEM VALUE VALUES ('ord_01a2bfb91aed7cd0bda1f13afaa0cd49', 5, '2026-12-29 02:55:09.112328+00', 'PaymentCharged', 'pay_c87e1860a43340253dcfd8e6fdffd250');
INSERT INTO public.coordinator_heartbeat VALUES ('-infinity');
INSERT INTO public.dockyard_version VALUES ('v2');
INSERT INTO public.event_streams VALUES ('ord_01a2bfb912ab7471b8b5c5eb68239d0c', 2, 'Order');
INSERT INTO public.event_streams VALUES ('ord_01a2bfb9138d7067a1cb54915ffc21e4', 2, 'Order');
INSERT INTO public.event_streams VALUES ('ord_01a2bfb914357a408ad9e159a9fe8505', 2, 'Order');
INSERT INTO public.event_streams VALUES ('ord_01a2bfb9148076a29a01d61c8e5e0db1', 2, 'Order');
INSERT INTO public.event_streams VALUES ('ord_01a2bfb91ade7d20b7e6f7a7d2f0d663', 1, 'Order');
INSERT INTO public.event_streams VALUES ('ord_01a2bfb91aed7cd0bda1f13afaa0cd49', 1, 'Order');
INSERT INTO public.event_streams VALUES ('ord_01a2bfb91afc7aa89f0dae26f3041b0b', 1, 'Order');
INSERT INTO public.events OVERRIDING SYSTEM VALUE VALUES (1, 'ord_01a2bfb912ab7471b8b5c5eb68239d0c', 1, 'OrderPlaced', '{"at": "2026-12-29T02:55:06.956794Z", "lines": [{"sku": "orchestrated", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}], "total": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "order_id": "ord_01a2bfb912ab7471b8b5c5eb68239d0c", "customer_id": "ada", "coordination": "orchestrated"}', '00-264296930e22ce83b8a3fc09a1a14b7e-75ce1d5ae2f038a9-03', '2026-12-29 02:55:06.957078+00', 'Order', 1);
INSERT INTO public.events OVERRIDING SYSTEM VALUE VALUES (2, 'ord_01a2bfb912ab7471b8b5c5eb68239d0c', 2, 'OrderConfirmed', '{"at": "2026-12-29T02:55:07.126939Z"}', '00-264296930e22ce83b8a3fc09a1a14b7e-2f54499fd03b92af-03', '2026-12-29 02:55:07.127034+00', 'Order', 1);
INSERT INTO public.events OVERRIDING SYSTEM VALUE VALUES (3, 'ord_01a2bfb9138d7067a1cb54915ffc21e4', 1, 'OrderPlaced', '{"at": "2026-12-29T02:55:07.152659Z", "lines": [{"sku": "choreographed", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}], "total": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "order_id": "ord_01a2bfb9138d7067a1cb54915ffc21e4", "customer_id": "ada", "coordination": "choreographed"}', '00-c761c292c6e15cb1019d015add60063a-dd8cb4da5466135d-03', '2026-12-29 02:55:07.152825+00', 'Order', 1);
INSERT INTO public.events OVERRIDING SYSTEM VALUE VALUES (4, 'ord_01a2bfb9138d7067a1cb54915ffc21e4', 2, 'OrderConfirmed', '{"at": "2026-12-29T02:55:07.304637Z"}', '00-c761c292c6e15cb1019d015add60063a-23e50ad967787a83-03', '2026-12-29 02:55:07.304717+00', 'Order', 1);
INSERT INTO public.events OVERRIDING SYSTEM VALUE VALUES (5, 'ord_01a2bfb914357a408ad9e159a9fe8505', 1, 'OrderPlaced', '{"at": "2026-12-29T02:55:07.321651Z", "lines": [{"sku": "tcc", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}], "total": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "order_id": "ord_01a2bfb914357a408ad9e159a9fe8505", "customer_id": "ada", "coordination": "tcc"}', '00-92f69d93e3b6e70f5410fdbf6ee03d57-21ed7c2527f839ec-03', '2026-12-29 02:55:07.321807+00', 'Order', 1);
INSERT INTO public.events OVERRIDING SYSTEM VALUE VALUES (6, 'ord_01a2bfb914357a408ad9e159a9fe8505', 2, 'OrderConfirmed', '{"at": "2026-12-29T02:55:07.379244Z"}', '00-92f69d93e3b6e70f5410fdbf6ee03d57-ebf8347294cebd63-03', '2026-12-29 02:55:07.379316+00', 'Order', 1);
INSERT INTO public.events OVERRIDING SYSTEM VALUE VALUES (7, 'ord_01a2bfb9148076a29a01d61c8e5e0db1', 1, 'OrderPlaced', '{"at": "2026-12-29T02:55:07.396911Z", "lines": [{"sku": "twophase", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}], "total": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "order_id": "ord_01a2bfb9148076a29a01d61c8e5e0db1", "customer_id": "ada", "coordination": "twophase"}', '00-eee8299a8451984a3e7b41152cb5edfe-457d747cee6e712b-03', '2026-12-29 02:55:07.397023+00', 'Order', 1);
INSERT INTO public.events OVERRIDING SYSTEM VALUE VALUES (8, 'ord_01a2bfb9148076a29a01d61c8e5e0db1', 2, 'OrderConfirmed', '{"at": "2026-12-29T02:55:07.511752Z"}', '00-eee8299a8451984a3e7b41152cb5edfe-10bd00fc614ece96-03', '2026-12-29 02:55:07.511804+00', 'Order', 1);
INSERT INTO public.events OVERRIDING SYSTEM VALUE VALUES (9, 'ord_01a2bfb91ade7d20b7e6f7a7d2f0d663', 1, 'OrderPlaced', '{"at": "2026-12-29T02:55:09.025844Z", "lines": [{"sku": "orchestrated", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}], "total": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "order_id": "ord_01a2bfb91ade7d20b7e6f7a7d2f0d663", "customer_id": "ada", "coordination": "orchestrated"}', '00-015c934f15d16b80d04e6a9f5e870b28-0c1caa6ec4cf6b32-03', '2026-12-29 02:55:09.025939+00', 'Order', 1);
INSERT INTO public.events OVERRIDING SYSTEM VALUE VALUES (10, 'ord_01a2bfb91aed7cd0bda1f13afaa0cd49', 1, 'OrderPlaced', '{"at": "2026-12-29T02:55:09.043191Z", "lines": [{"sku": "choreographed", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}], "total": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "order_id": "ord_01a2bfb91aed7cd0bda1f13afaa0cd49", "customer_id": "ada", "coordination": "choreographed"}', '00-33057238f1c4c0ab49d1e238143fb68f-659f4a1bd4d46810-03', '2026-12-29 02:55:09.043303+00', 'Order', 1);
INSERT INTO public.events OVERRIDING SYSTEM VALUE VALUES (11, 'ord_01a2bfb91afc7aa89f0dae26f3041b0b', 1, 'OrderPlaced', '{"at": "2026-12-29T02:55:09.056681Z", "lines": [{"sku": "tcc", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}], "total": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "order_id": "ord_01a2bfb91afc7aa89f0dae26f3041b0b", "customer_id": "ada", "coordination": "tcc"}', '00-c755eb04aa4f1cd203eafd54e4fb29f2-c1b9674de92dc3d8-03', '2026-12-29 02:55:09.056787+00', 'Order', 1);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:inventory:0', 0);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:inventory:1', 0);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:inventory:3', 0);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:order:0', 0);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:order:1', 0);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:order:2', 0);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:order:3', 0);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:payment:0', 0);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:payment:1', 0);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:payment:3', 0);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:shipping:0', 0);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:shipping:1', 0);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:shipping:3', 0);
INSERT INTO public.inbox VALUES ('order-catalogue', 'catalogue:inventory:1', 0);
INSERT INTO public.inbox VALUES ('order-catalogue', 'catalogue:inventory:2', 0);
INSERT INTO public.inbox VALUES ('order-shipments', 'shipments:shipping:0', 0);
INSERT INTO public.inbox VALUES ('order-shipments', 'shipments:shipping:1', 0);
INSERT INTO public.inbox VALUES ('order-shipments', 'shipments:shipping:2', 0);
INSERT INTO public.inbox VALUES ('order-shipments', 'shipments:shipping:3', 0);
INSERT INTO public.inbox VALUES ('order-catalogue', 'catalogue:inventory:0', 2);
INSERT INTO public.inbox VALUES ('order-catalogue', 'catalogue:inventory:3', 2);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:shipping:2', 1);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:inventory:2', 2);
INSERT INTO public.inbox VALUES ('order-checkouts', 'checkouts:payment:2', 2);
INSERT INTO public.order_view VALUES ('ord_01a2bfb912ab7471b8b5c5eb68239d0c', 'ada', 'confirmed', '', 'orchestrated', '[{"sku": "orchestrated", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}]', 4999, 'EUR', '{"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}', '2026-12-29 02:55:06.956794+00', '2026-12-29 02:55:07.126939+00', 2);
INSERT INTO public.order_view VALUES ('ord_01a2bfb914357a408ad9e159a9fe8505', 'ada', 'confirmed', '', 'tcc', '[{"sku": "tcc", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}]', 4999, 'EUR', '{"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}', '2026-12-29 02:55:07.321651+00', '2026-12-29 02:55:07.379244+00', 2);
INSERT INTO public.order_view VALUES ('ord_01a2bfb9138d7067a1cb54915ffc21e4', 'ada', 'confirmed', '', 'choreographed', '[{"sku": "choreographed", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}]', 4999, 'EUR', '{"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}', '2026-12-29 02:55:07.152659+00', '2026-12-29 02:55:07.304637+00', 2);
INSERT INTO public.order_view VALUES ('ord_01a2bfb9148076a29a01d61c8e5e0db1', 'ada', 'confirmed', '', 'twophase', '[{"sku": "twophase", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}]', 4999, 'EUR', '{"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}', '2026-12-29 02:55:07.396911+00', '2026-12-29 02:55:07.511752+00', 2);
INSERT INTO public.order_view VALUES ('ord_01a2bfb91ade7d20b7e6f7a7d2f0d663', 'ada', 'pending', '', 'orchestrated', '[{"sku": "orchestrated", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}]', 4999, 'EUR', '{"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}', '2026-12-29 02:55:09.025844+00', '2026-12-29 02:55:09.025844+00', 1);
INSERT INTO public.order_view VALUES ('ord_01a2bfb91aed7cd0bda1f13afaa0cd49', 'ada', 'pending', '', 'choreographed', '[{"sku": "choreographed", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}]', 4999, 'EUR', '{"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}', '2026-12-29 02:55:09.043191+00', '2026-12-29 02:55:09.043191+00', 1);
INSERT INTO public.order_view VALUES ('ord_01a2bfb91afc7aa89f0dae26f3041b0b', 'ada', 'pending', '', 'tcc', '[{"sku": "tcc", "quantity": 1, "unit_price": {"currency": "EUR", "minor_units": 4999}}]', 4999, 'EUR', '{"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}', '2026-12-29 02:55:09.056681+00', '2026-12-29 02:55:09.056681+00', 1);
INSERT INTO public.outbox OVERRIDING SYSTEM VALUE VALUES (9, 'orders:order:0', 1, 'evt_01a2bfb91ae27f25bcb2ab048ff040d4', 'orders', 'shop.events.v1.OrderPlaced', '/services/order', 'ord_01a2bfb91ade7d20b7e6f7a7d2f0d663', '2026-12-29 02:55:09.02612+00', '00-015c934f15d16b80d04e6a9f5e870b28-0c1caa6ec4cf6b32-03', '\x0a246f72645f303161326266623931616465376432306237653666376137643266306436363312036164611a100a0c6f7263686573747261746564100122080887271203455552320c6f72636865737472617465643a0b088dc2ccd90610a0b2a90c', '2026-12-29 02:55:09.023701+00');
INSERT INTO public.outbox OVERRIDING SYSTEM VALUE VALUES (10, 'orders:order:2', 7, 'evt_01a2bfb91af3728e8d3b069a40341875', 'orders', 'shop.events.v1.OrderPlaced', '/services/order', 'ord_01a2bfb91aed7cd0bda1f13afaa0cd49', '2026-12-29 02:55:09.043469+00', '00-33057238f1c4c0ab49d1e238143fb68f-659f4a1bd4d46810-03', '\x0a246f72645f303161326266623931616564376364306264613166313361666161306364343912036164611a110a0d63686f72656f677261706865641001220808872712034555522a200a0341646112054b616920311a0748616d62757267220532303435372a024445320d63686f72656f677261706865643a0b088dc2ccd90610d895cc144a8e01317e63306439663535357e3855335539666955447462522d6e366a434a6279437a456f4d49543244483767314c38772d53682d3458586453526f7950315a365263516c755f6564753948433953766a473135455a48465f386c6249743441623851414141414141414141414141414142677153393264366c31535039795157723467507a4b6e33576839627a624d50b0ea01', '2026-12-29 02:55:09.038831+00');
INSERT INTO public.outbox OVERRIDING SYSTEM VALUE VALUES (11, 'orders:order:0', 2, 'evt_01a2bfb91b0178758bad508f7e2a8ab8', 'orders', 'shop.events.v1.OrderPlaced', '/services/order', 'ord_01a2bfb91afc7aa89f0dae26f3041b0b', '2026-12-29 02:55:09.05709+00', '00-c755eb04aa4f1cd203eafd54e4fb29f2-c1b9674de92dc3d8-03', '\x0a246f72645f303161326266623931616663376161383966306461653236663330343162306212036164611a070a0374636310012208088727120345555232037463633a0b088dc2ccd90610a8c4831b', '2026-12-29 02:55:09.053641+00');
INSERT INTO public.outbox_streams VALUES ('checkouts:order:0', 0, 0, '17451dfb-de2d-491d-ac4c-55788506f72d');
INSERT INTO public.outbox_streams VALUES ('checkouts:order:1', 0, 0, '02066871-a7e9-4f6b-a5fa-9cd990366ff1');
INSERT INTO public.outbox_streams VALUES ('checkouts:order:2', 0, 0, '7d5af408-9c3a-4a74-b4ae-b8989a99d3f3');
INSERT INTO public.outbox_streams VALUES ('checkouts:order:3', 0, 0, 'd93f61dd-531c-4f3a-a773-c83bfe3d1892');
INSERT INTO public.outbox_streams VALUES ('orders:order:3', 0, 0, 'b80e3936-637f-4794-8758-4855fb2fb6de');
INSERT INTO public.outbox_streams VALUES ('orders:order:1', 2, 2, 'b247d1b2-3733-44b6-9060-6c7f5534543c');
INSERT INTO public.outbox_streams VALUES ('orders:order:2', 7, 6, '7ec6a394-5d9e-4290-a325-612d6de0a491');
INSERT INTO public.outbox_streams VALUES ('orders:order:0', 2, 0, '3f6f776c-e839-44e6-b2e9-fa6e58b6fefb');
INSERT INTO public.projections VALUES ('order_view', 11);
INSERT INTO public.replica_leases OVERRIDING SYSTEM VALUE VALUES (1, '718bcc34-4026531836 26399 718bcc34-6104460', '2026-12-29 02:55:13.488865+00');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb912ab7471b8b5c5eb68239d0c', 1, '2026-12-29 02:55:06.974264+00', '{"type": "Started"}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb912ab7471b8b5c5eb68239d0c', 2, '2026-12-29 02:55:06.974727+00', '{"step": "place-order", "type": "StepDone", "result": null}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb912ab7471b8b5c5eb68239d0c', 3, '2026-12-29 02:55:06.993507+00', '{"step": "deduct-stock", "type": "StepDone", "result": {"lines": [{"sku": "orchestrated", "quantity": 1}]}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb912ab7471b8b5c5eb68239d0c', 4, '2026-12-29 02:55:07.09431+00', '{"step": "charge", "type": "StepDone", "result": {"amount": {"currency": "EUR", "minor_units": "4999"}, "account_id": "ada", "payment_id": "pay_2e028847e16443c1cb1e6ca7071448f8", "provider_reference": "ch_01a2bfb9132c77eb84a0a270f993bdc2"}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb912ab7471b8b5c5eb68239d0c', 5, '2026-12-29 02:55:07.115135+00', '{"step": "book-shipment", "type": "StepDone", "result": {"ship_date": "2026-12-30", "carrier_id": "gull-post", "shipment_id": "shp_01a2bfb913627fdbab9caab6f1d50952"}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb912ab7471b8b5c5eb68239d0c', 6, '2026-12-29 02:55:07.115214+00', '{"step": "confirm-order", "type": "PivotDecided"}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb912ab7471b8b5c5eb68239d0c', 7, '2026-12-29 02:55:07.115214+00', '{"step": "confirm-order", "type": "StepDone", "result": {}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb912ab7471b8b5c5eb68239d0c', 8, '2026-12-29 02:55:07.115214+00', '{"type": "Ended", "outcome": "completed"}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb914357a408ad9e159a9fe8505', 1, '2026-12-29 02:55:07.327322+00', '{"type": "Started"}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb914357a408ad9e159a9fe8505', 2, '2026-12-29 02:55:07.327679+00', '{"step": "place-order", "type": "StepDone", "result": null}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb914357a408ad9e159a9fe8505', 3, '2026-12-29 02:55:07.356095+00', '{"step": "hold-stock", "type": "StepDone", "result": {"lines": [{"sku": "tcc", "quantity": 1}]}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb914357a408ad9e159a9fe8505', 4, '2026-12-29 02:55:07.357704+00', '{"step": "hold-shipment", "type": "StepDone", "result": {"ship_date": "2026-12-30", "carrier_id": "gull-post", "shipment_id": "shp_01a2bfb9144e7599afd76a49d590cc5c"}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb914357a408ad9e159a9fe8505', 5, '2026-12-29 02:55:07.375411+00', '{"step": "hold-payment", "type": "StepDone", "result": {"amount": {"currency": "EUR", "minor_units": "4999"}, "account_id": "ada", "payment_id": "pay_15cebf0482b892835d2553c9f8ee7223", "provider_reference": "ch_01a2bfb914607932bd55574d1c2a0e4d"}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb914357a408ad9e159a9fe8505', 6, '2026-12-29 02:55:07.375512+00', '{"step": "decide-confirm", "type": "PivotDecided"}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb914357a408ad9e159a9fe8505', 7, '2026-12-29 02:55:07.375512+00', '{"step": "decide-confirm", "type": "StepDone", "result": {}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb914357a408ad9e159a9fe8505', 8, '2026-12-29 02:55:07.405593+00', '{"step": "confirm-stock", "type": "StepDone", "result": null}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb914357a408ad9e159a9fe8505', 9, '2026-12-29 02:55:07.413038+00', '{"step": "confirm-shipment", "type": "StepDone", "result": null}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb914357a408ad9e159a9fe8505', 10, '2026-12-29 02:55:07.436779+00', '{"step": "confirm-payment", "type": "StepDone", "result": null}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb914357a408ad9e159a9fe8505', 11, '2026-12-29 02:55:07.436843+00', '{"type": "Ended", "outcome": "completed"}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb9148076a29a01d61c8e5e0db1', 1, '2026-12-29 02:55:07.406426+00', '{"type": "Started"}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb9148076a29a01d61c8e5e0db1', 2, '2026-12-29 02:55:07.406621+00', '{"step": "place-order", "type": "StepDone", "result": null}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb9148076a29a01d61c8e5e0db1', 3, '2026-12-29 02:55:07.429509+00', '{"step": "prepare-stock", "type": "StepDone", "result": {"lines": [{"sku": "twophase", "quantity": 1}]}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb9148076a29a01d61c8e5e0db1', 4, '2026-12-29 02:55:07.4937+00', '{"step": "prepare-payment", "type": "StepDone", "result": {"amount": {"currency": "EUR", "minor_units": "4999"}, "account_id": "ada", "payment_id": "pay_24c325298a1bfe5013cf5e37f29b48a0", "provider_reference": "ch_01a2bfb914c870c18ff3110f554ba237"}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb9148076a29a01d61c8e5e0db1', 5, '2026-12-29 02:55:07.508693+00', '{"step": "prepare-shipment", "type": "StepDone", "result": {"ship_date": "2026-12-30", "carrier_id": "gull-post", "shipment_id": "shp_01a2bfb914ee70949302e5ac6734ef68"}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb9148076a29a01d61c8e5e0db1', 6, '2026-12-29 02:55:07.508765+00', '{"step": "decide-commit", "type": "PivotDecided"}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb9148076a29a01d61c8e5e0db1', 7, '2026-12-29 02:55:07.508765+00', '{"step": "decide-commit", "type": "StepDone", "result": {}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb9148076a29a01d61c8e5e0db1', 8, '2026-12-29 02:55:07.531517+00', '{"step": "commit-stock", "type": "StepDone", "result": null}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb9148076a29a01d61c8e5e0db1', 9, '2026-12-29 02:55:07.531556+00', '{"step": "commit-shipment", "type": "StepDone", "result": null}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb9148076a29a01d61c8e5e0db1', 10, '2026-12-29 02:55:07.548405+00', '{"step": "commit-payment", "type": "StepDone", "result": null}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb9148076a29a01d61c8e5e0db1', 11, '2026-12-29 02:55:07.548467+00', '{"type": "Ended", "outcome": "completed"}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb91ade7d20b7e6f7a7d2f0d663', 1, '2026-12-29 02:55:09.029892+00', '{"type": "Started"}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb91ade7d20b7e6f7a7d2f0d663', 2, '2026-12-29 02:55:09.030086+00', '{"step": "place-order", "type": "StepDone", "result": null}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb91ade7d20b7e6f7a7d2f0d663', 3, '2026-12-29 02:55:09.039276+00', '{"step": "deduct-stock", "type": "StepDone", "result": {"lines": [{"sku": "orchestrated", "quantity": 1}]}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb91ade7d20b7e6f7a7d2f0d663', 4, '2026-12-29 02:55:09.081587+00', '{"step": "charge", "type": "StepDone", "result": {"amount": {"currency": "EUR", "minor_units": "4999"}, "account_id": "ada", "payment_id": "pay_8f6450b0ff9d38b1e12839f718adefb8", "provider_reference": "ch_01a2bfb91aff79faad171b31c7bb8775"}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb91afc7aa89f0dae26f3041b0b', 1, '2026-12-29 02:55:09.062345+00', '{"type": "Started"}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb91afc7aa89f0dae26f3041b0b', 2, '2026-12-29 02:55:09.062519+00', '{"step": "place-order", "type": "StepDone", "result": null}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb91afc7aa89f0dae26f3041b0b', 3, '2026-12-29 02:55:09.079718+00', '{"step": "hold-stock", "type": "StepDone", "result": {"lines": [{"sku": "tcc", "quantity": 1}]}}');
INSERT INTO public.saga_log VALUES ('ord_01a2bfb91afc7aa89f0dae26f3041b0b', 4, '2026-12-29 02:55:09.11378+00', '{"step": "hold-payment", "type": "StepDone", "result": {"amount": {"currency": "EUR", "minor_units": "4999"}, "account_id": "ada", "payment_id": "pay_bf18b2ed88948a1899983bb97c7786bb", "provider_reference": "ch_01a2bfb91b2a78219e0abfba51309ada"}}');
INSERT INTO public.sagas VALUES ('ord_01a2bfb912ab7471b8b5c5eb68239d0c', 'checkout', 1, 'ended', '{"lines": [{"sku": "orchestrated", "quantity": 1}], "amount": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "customer_id": "ada"}', '00-264296930e22ce83b8a3fc09a1a14b7e-75ce1d5ae2f038a9-03', '2026-12-29 02:55:06.957585+00', '2026-12-29 02:55:07.115214+00', 'completed', '', 1, '{card}', 'commit', '', '');
INSERT INTO public.sagas VALUES ('ord_01a2bfb914357a408ad9e159a9fe8505', 'checkout-tcc', 1, 'ended', '{"lines": [{"sku": "tcc", "quantity": 1}], "amount": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "customer_id": "ada"}', '00-92f69d93e3b6e70f5410fdbf6ee03d57-21ed7c2527f839ec-03', '2026-12-29 02:55:07.322242+00', '2026-12-29 02:55:07.436843+00', 'completed', '', 1, '{card}', 'commit', '', '');
INSERT INTO public.sagas VALUES ('ord_01a2bfb9148076a29a01d61c8e5e0db1', 'checkout-twophase', 1, 'ended', '{"lines": [{"sku": "twophase", "quantity": 1}], "amount": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "customer_id": "ada"}', '00-eee8299a8451984a3e7b41152cb5edfe-457d747cee6e712b-03', '2026-12-29 02:55:07.397304+00', '2026-12-29 02:55:07.548467+00', 'completed', '', 1, '{card}', 'commit', '', '');
INSERT INTO public.sagas VALUES ('ord_01a2bfb91ade7d20b7e6f7a7d2f0d663', 'checkout', 1, 'running', '{"card": "1~c0d9f555~8U3U9fiUDtbR-n6jCJbyCzEoMIT2DH7g1L8w-Sh-4XXdSRoyP1Z6RcQlu_edu9HC9SvjG15EZHF_8lbIt4Ab8QAAAAAAAAAAAAAABZPuaQx02jubM0yMFkTYjOBnYDLz2AU", "lines": [{"sku": "orchestrated", "quantity": 1}], "amount": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "customer_id": "ada"}', '00-015c934f15d16b80d04e6a9f5e870b28-0c1caa6ec4cf6b32-03', '2026-12-29 02:55:09.026195+00', '2026-12-29 02:55:09.026195+00', '', '', 1, '{card}', '', '', '');
INSERT INTO public.sagas VALUES ('ord_01a2bfb91afc7aa89f0dae26f3041b0b', 'checkout-tcc', 1, 'running', '{"card": "1~c0d9f555~8U3U9fiUDtbR-n6jCJbyCzEoMIT2DH7g1L8w-Sh-4XXdSRoyP1Z6RcQlu_edu9HC9SvjG15EZHF_8lbIt4Ab8QAAAAAAAAAAAAAAB8MdzHy3vhKzojK-GsyucM4NnaHNYaU", "lines": [{"sku": "tcc", "quantity": 1}], "amount": {"currency": "EUR", "minor_units": 4999}, "ship_to": {"city": "Hamburg", "name": "Ada", "zone": "DE", "street": "Kai 1", "postcode": "20457"}, "customer_id": "ada"}', '00-c755eb04aa4f1cd203eafd54e4fb29f2-c1b9674de92dc3d8-03', '2026-12-29 02:55:09.057168+00', '2026-12-29 02:55:09.057168+00', '', '', 1, '{card}', '', '', '');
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
