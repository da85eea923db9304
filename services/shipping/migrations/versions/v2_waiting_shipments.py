"""Index the shipments that wait for dispatch, without blocking writes."""

from alembic import op

revision = "v2"
down_revision = "v1"

# A concurrent build waits for prepared transactions without a timeout, and only a running service ends them. This error
# makes the runner retry, and then name them.
REFUSE_PREPARED_TRANSACTIONS = """
    DO $$ BEGIN
        IF EXISTS (SELECT FROM pg_prepared_xacts AS waiting
                     JOIN pg_locks AS own ON own.transactionid = waiting.transaction AND own.granted
                     JOIN pg_locks AS held USING (virtualtransaction)
                    WHERE waiting.database = current_database() AND waiting.prepared < now() - interval '1 second'
                      AND held.relation = 'shipments'::regclass) THEN
            RAISE lock_not_available USING MESSAGE = 'a prepared transaction locks shipments';
        END IF;
    END $$
"""
CREATE_INDEX = """
    CREATE INDEX CONCURRENTLY IF NOT EXISTS shipments_waiting
        ON shipments (ship_date, shipment_id) WHERE status = 'released'
"""


def upgrade() -> None:
    with op.get_context().autocommit_block():
        op.execute(REFUSE_PREPARED_TRANSACTIONS)
        op.execute(CREATE_INDEX)
