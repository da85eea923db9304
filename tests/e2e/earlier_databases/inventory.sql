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
CREATE TABLE public.coordinator_heartbeat (
    at timestamp with time zone NOT NULL
);
COMMENT ON TABLE public.coordinator_heartbeat IS 'Managed by Dockyard';
CREATE TABLE public.deductions (
    transaction_id text NOT NULL COLLATE pg_catalog."C",
    lines jsonb NOT NULL,
    status text NOT NULL COLLATE pg_catalog."C",
    deducted_at timestamp with time zone DEFAULT now() NOT NULL,
    CONSTRAINT deductions_status_check CHECK ((status = ANY (ARRAY['held'::text, 'deducted'::text, 'restocked'::text])))
)
WITH (fillfactor='90');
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
CREATE TABLE public.products (
    sku text NOT NULL COLLATE pg_catalog."C",
    name text NOT NULL COLLATE pg_catalog."C",
    price_minor bigint NOT NULL,
    currency text NOT NULL COLLATE pg_catalog."C",
    on_hand bigint NOT NULL,
    reserved bigint NOT NULL,
    sold bigint NOT NULL,
    received bigint NOT NULL,
    revision bigint NOT NULL,
    CONSTRAINT products_price_positive CHECK ((price_minor > 0)),
    CONSTRAINT products_stock_balanced CHECK ((((on_hand + reserved) + sold) = received)),
    CONSTRAINT products_stock_not_negative CHECK ((LEAST(on_hand, reserved, sold) >= 0))
)
WITH (fillfactor='50');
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
INSERT INTO public.barrier VALUES ('key:868a08436ac0abb894bd41e40e4f905884cc3941', 'create-products', 'do', '\x08304e42fa6a905ab367704c6ec178061c5019904f3eac86d749c02f90f1b111', '\x7b227061796c6f6164223a22227d', 'do', '2026-12-29 02:55:04.69747+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('key:fa7d24dd7d02aa47517be96827b40dadb7ae550d', 'create-products', 'do', '\x1f810102da1003fee691d3437fb34f1827ae887ff157821ff779e643827c6e50', '\x7b227061796c6f6164223a22227d', 'do', '2026-12-29 02:55:04.808753+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('key:445479807d1eeddc0d6c2cc2b760829a3e0c060a', 'create-products', 'do', '\x219d61d043666b132a6b7ae03b52f741d738659f46298dd0b8c0e2a8deeb3ce7', '\x7b227061796c6f6164223a22227d', 'do', '2026-12-29 02:55:04.843097+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('key:70699c30be231838666447b89ce795de75bca1cb', 'create-products', 'do', '\xc37b79666809c4ef8dc99553ee5874a3b05b7e8ecde29ca94e63234d19bd8265', '\x7b227061796c6f6164223a22227d', 'do', '2026-12-29 02:55:04.878001+00', 'immediate', '', '');
INSERT INTO public.barrier VALUES ('ord_01a2bfb912ab7471b8b5c5eb68239d0c', 'deduct-stock', 'do', '\xd92a70d9d64f584ce751d6113d6d16881cf7013bfdd31e4671b619cb1e932990', '\x7b227061796c6f6164223a224368414b444739795932686c633352795958526c5a424142227d', 'do', '2026-12-29 02:55:06.984325+00', 'immediate', 'deduct-stock', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfb9138d7067a1cb54915ffc21e4', 'deduct-stock', 'do', '\x511c93b54fded9938b48899850cdcae6e1267c5f70fbe18ee482fe0e190cfdab', '\x7b227061796c6f6164223a224368454b44574e6f62334a6c623264795958426f5a57515141513d3d227d', 'do', '2026-12-29 02:55:07.164457+00', 'immediate', 'deduct-stock', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfb914357a408ad9e159a9fe8505', 'deduct-stock', 'do', '\x3b833218933aece0d66adf3417d2072ad635cfbd2ac0be0ae329ccc4c1b76de3', '\x7b227061796c6f6164223a224367634b4133526a59784142227d', 'do', '2026-12-29 02:55:07.336348+00', 'reserve', 'deduct-stock', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfb914357a408ad9e159a9fe8505', 'deduct-stock', 'confirm', '\x4e12beb82afd36f4ad1c23d2915d4fd2ea32afdc1238fa94c4e0ea16fe68c20d', '\x7b227061796c6f6164223a224367634b4133526a59784142227d', 'confirm', '2026-12-29 02:55:07.389019+00', 'reserve', 'deduct-stock', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfb9148076a29a01d61c8e5e0db1', 'deduct-stock', 'do', '\x9dc9bdf7b19b1dcd4d9532af01c8ced3f1c82696877c841300110b938eca05ad', '\x7b227061796c6f6164223a224367774b434852336233426f59584e6c4541453d227d', 'do', '2026-12-29 02:55:07.409878+00', 'prepare', 'deduct-stock', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfb9148076a29a01d61c8e5e0db1', 'deduct-stock', 'confirm', '\x4e12beb82afd36f4ad1c23d2915d4fd2ea32afdc1238fa94c4e0ea16fe68c20d', '\x7b227061796c6f6164223a224367774b434852336233426f59584e6c4541453d227d', 'confirm', '2026-12-29 02:55:07.525526+00', 'prepare', 'deduct-stock', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfb91ade7d20b7e6f7a7d2f0d663', 'deduct-stock', 'do', '\xd92a70d9d64f584ce751d6113d6d16881cf7013bfdd31e4671b619cb1e932990', '\x7b227061796c6f6164223a224368414b444739795932686c633352795958526c5a424142227d', 'do', '2026-12-29 02:55:09.034542+00', 'immediate', 'deduct-stock', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfb91aed7cd0bda1f13afaa0cd49', 'deduct-stock', 'do', '\x511c93b54fded9938b48899850cdcae6e1267c5f70fbe18ee482fe0e190cfdab', '\x7b227061796c6f6164223a224368454b44574e6f62334a6c623264795958426f5a57515141513d3d227d', 'do', '2026-12-29 02:55:09.051213+00', 'immediate', 'deduct-stock', 'order');
INSERT INTO public.barrier VALUES ('ord_01a2bfb91afc7aa89f0dae26f3041b0b', 'deduct-stock', 'do', '\x3b833218933aece0d66adf3417d2072ad635cfbd2ac0be0ae329ccc4c1b76de3', '\x7b227061796c6f6164223a224367634b4133526a59784142227d', 'do', '2026-12-29 02:55:09.06667+00', 'reserve', 'deduct-stock', 'order');
INSERT INTO public.coordinator_heartbeat VALUES ('-infinity');
INSERT INTO public.deductions VALUES ('ord_01a2bfb912ab7471b8b5c5eb68239d0c', '[{"sku": "orchestrated", "quantity": 1}]', 'deducted', '2026-12-29 02:55:06.984325+00');
INSERT INTO public.deductions VALUES ('ord_01a2bfb9138d7067a1cb54915ffc21e4', '[{"sku": "choreographed", "quantity": 1}]', 'deducted', '2026-12-29 02:55:07.164457+00');
INSERT INTO public.deductions VALUES ('ord_01a2bfb914357a408ad9e159a9fe8505', '[{"sku": "tcc", "quantity": 1}]', 'deducted', '2026-12-29 02:55:07.336348+00');
INSERT INTO public.deductions VALUES ('ord_01a2bfb9148076a29a01d61c8e5e0db1', '[{"sku": "twophase", "quantity": 1}]', 'deducted', '2026-12-29 02:55:07.409878+00');
INSERT INTO public.deductions VALUES ('ord_01a2bfb91ade7d20b7e6f7a7d2f0d663', '[{"sku": "orchestrated", "quantity": 1}]', 'deducted', '2026-12-29 02:55:09.034542+00');
INSERT INTO public.deductions VALUES ('ord_01a2bfb91aed7cd0bda1f13afaa0cd49', '[{"sku": "choreographed", "quantity": 1}]', 'deducted', '2026-12-29 02:55:09.051213+00');
INSERT INTO public.deductions VALUES ('ord_01a2bfb91afc7aa89f0dae26f3041b0b', '[{"sku": "tcc", "quantity": 1}]', 'held', '2026-12-29 02:55:09.06667+00');
INSERT INTO public.dockyard_version VALUES ('v2');
INSERT INTO public.holds VALUES ('ord_01a2bfb91afc7aa89f0dae26f3041b0b', 'deduct-stock', 'deduct-stock', 'order', 'reserve', '\x3b833218933aece0d66adf3417d2072ad635cfbd2ac0be0ae329ccc4c1b76de3', '\x0a070a037463631001', '2026-12-29 02:56:09.072544+00');
INSERT INTO public.inbox VALUES ('inventory-checkouts', 'checkouts:inventory:0', 0);
INSERT INTO public.inbox VALUES ('inventory-checkouts', 'checkouts:inventory:1', 0);
INSERT INTO public.inbox VALUES ('inventory-checkouts', 'checkouts:inventory:3', 0);
INSERT INTO public.inbox VALUES ('inventory-checkouts', 'checkouts:order:0', 0);
INSERT INTO public.inbox VALUES ('inventory-checkouts', 'checkouts:order:1', 0);
INSERT INTO public.inbox VALUES ('inventory-checkouts', 'checkouts:order:2', 0);
INSERT INTO public.inbox VALUES ('inventory-checkouts', 'checkouts:order:3', 0);
INSERT INTO public.inbox VALUES ('inventory-checkouts', 'checkouts:payment:0', 0);
INSERT INTO public.inbox VALUES ('inventory-checkouts', 'checkouts:payment:1', 0);
INSERT INTO public.inbox VALUES ('inventory-checkouts', 'checkouts:payment:3', 0);
INSERT INTO public.inbox VALUES ('inventory-checkouts', 'checkouts:shipping:0', 0);
INSERT INTO public.inbox VALUES ('inventory-checkouts', 'checkouts:shipping:1', 0);
INSERT INTO public.inbox VALUES ('inventory-checkouts', 'checkouts:shipping:3', 0);
INSERT INTO public.inbox VALUES ('inventory-orders', 'orders:order:3', 0);
INSERT INTO public.inbox VALUES ('inventory-orders', 'orders:order:1', 2);
INSERT INTO public.inbox VALUES ('inventory-checkouts', 'checkouts:shipping:2', 1);
INSERT INTO public.inbox VALUES ('inventory-orders', 'orders:order:2', 7);
INSERT INTO public.inbox VALUES ('inventory-checkouts', 'checkouts:inventory:2', 2);
INSERT INTO public.inbox VALUES ('inventory-checkouts', 'checkouts:payment:2', 2);
INSERT INTO public.inbox VALUES ('inventory-orders', 'orders:order:0', 2);
INSERT INTO public.outbox OVERRIDING SYSTEM VALUE VALUES (6, 'checkouts:inventory:2', 2, 'evt_01a2bfb91b0376878cc55b89fe50c58e', 'checkouts', 'shop.events.v1.StockDeducted', '/services/inventory', 'ord_01a2bfb91aed7cd0bda1f13afaa0cd49', '2026-12-29 02:55:09.059588+00', '00-33057238f1c4c0ab49d1e238143fb68f-12b6b177b901287f-03', '\x0aff010a246f72645f303161326266623931616564376364306264613166313361666161306364343912036164611a110a0d63686f72656f6772617068656410012208088727120345555232200a0341646112054b616920311a0748616d62757267220532303435372a0244453a8e01317e63306439663535357e3855335539666955447462522d6e366a434a6279437a456f4d49543244483767314c38772d53682d3458586453526f7950315a365263516c755f6564753948433953766a473135455a48465f386c6249743441623851414141414141414141414141414142677153393264366c31535039795157723467507a4b6e33576839627a624d40b0ea01120b088dc2ccd90610e0c8b01c', '2026-12-29 02:55:09.051213+00');
INSERT INTO public.outbox_streams VALUES ('catalogue:inventory:1', 0, 0, '6e37dda2-69e5-499c-816c-36ed1fb76610');
INSERT INTO public.outbox_streams VALUES ('catalogue:inventory:2', 0, 0, '5bdca0e2-5f92-45e3-8e33-e11d504f5b95');
INSERT INTO public.outbox_streams VALUES ('checkouts:inventory:0', 0, 0, 'aa8cb6c8-4408-451b-8aff-28e87e35a568');
INSERT INTO public.outbox_streams VALUES ('checkouts:inventory:1', 0, 0, '9875900e-1105-4a82-91a6-643ec146c36d');
INSERT INTO public.outbox_streams VALUES ('checkouts:inventory:3', 0, 0, '16e5c108-396b-47c1-9539-bd971d3c30ab');
INSERT INTO public.outbox_streams VALUES ('catalogue:inventory:0', 2, 2, '81e2d3b3-6763-4297-93fe-02972c85e0d7');
INSERT INTO public.outbox_streams VALUES ('catalogue:inventory:3', 2, 2, 'cb0f0ca2-6f73-4684-a52d-aa2ccf417195');
INSERT INTO public.outbox_streams VALUES ('checkouts:inventory:2', 2, 1, 'a6f28825-7a9a-435c-bf1c-5755d978ce02');
INSERT INTO public.products VALUES ('twophase', 'twophase', 4999, 'EUR', 99999, 0, 1, 100000, 1);
INSERT INTO public.products VALUES ('orchestrated', 'orchestrated', 4999, 'EUR', 99998, 0, 2, 100000, 1);
INSERT INTO public.products VALUES ('choreographed', 'choreographed', 4999, 'EUR', 99998, 0, 2, 100000, 1);
INSERT INTO public.products VALUES ('tcc', 'tcc', 4999, 'EUR', 99998, 1, 1, 100000, 1);
SELECT pg_catalog.setval('public.deferred_messages_message_id_seq', 1, false);
SELECT pg_catalog.setval('public.events_sequence_seq', 1, false);
SELECT pg_catalog.setval('public.message_actions_action_id_seq', 1, false);
SELECT pg_catalog.setval('public.outbox_sequence_seq', 6, true);
SELECT pg_catalog.setval('public.replica_leases_token_seq', 1, false);
ALTER TABLE ONLY public.alembic_version
    ADD CONSTRAINT alembic_version_pkc PRIMARY KEY (version_num);
ALTER TABLE ONLY public.barrier
    ADD CONSTRAINT barrier_pkey PRIMARY KEY (transaction_id, step, operation);
ALTER TABLE ONLY public.barrier_purge_watermark
    ADD CONSTRAINT barrier_purge_watermark_pkey PRIMARY KEY (after);
ALTER TABLE ONLY public.deductions
    ADD CONSTRAINT deductions_pkey PRIMARY KEY (transaction_id);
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
ALTER TABLE ONLY public.products
    ADD CONSTRAINT products_pkey PRIMARY KEY (sku);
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
CREATE INDEX sagas_parked ON public.sagas USING btree (updated_at) WHERE (status = 'parked'::text);
CREATE INDEX sagas_parked_by_id ON public.sagas USING btree (saga_id) WHERE (status = 'parked'::text);
CREATE INDEX sagas_unfinished ON public.sagas USING btree (saga_id) WHERE (status = ANY (ARRAY['running'::text, 'compensating'::text]));
CREATE TRIGGER events_lock_watermark BEFORE INSERT ON public.events FOR EACH STATEMENT EXECUTE FUNCTION public.lock_event_watermark();
