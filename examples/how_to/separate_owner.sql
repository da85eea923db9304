BEGIN;
SET LOCAL search_path = pg_catalog;
SET LOCAL lock_timeout = '1200ms';

CREATE ROLE shop_order_owner LOGIN PASSWORD 'REPLACE_WITH_A_PASSWORD';
GRANT shop_order, shop_order_owner TO CURRENT_USER;
ALTER DATABASE shop_order OWNER TO shop_order_owner;
GRANT CREATE ON SCHEMA public TO shop_order_owner;
REVOKE CREATE ON SCHEMA public FROM PUBLIC;
REASSIGN OWNED BY shop_order TO shop_order_owner;

-- Running replicas keep working. The next `migrate` narrows these privileges.
GRANT CONNECT ON DATABASE shop_order TO shop_order;
GRANT USAGE ON SCHEMA public TO shop_order;
GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO shop_order;
GRANT SELECT, USAGE ON ALL SEQUENCES IN SCHEMA public TO shop_order;
COMMIT;
