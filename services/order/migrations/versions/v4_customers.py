"""A row for each customer, which lists their unfinished orders and recent failures."""

from alembic import op

revision = "v4"
down_revision = "v3"

CREATE_TABLE = """
    CREATE TABLE customers (
        customer_id text COLLATE "C" PRIMARY KEY,
        open_orders jsonb NOT NULL DEFAULT '{}',
        failure_expiries timestamptz[] NOT NULL DEFAULT '{}'
    ) WITH (fillfactor = 70)
"""
LIST_UNFINISHED_ORDERS = """
    INSERT INTO customers (customer_id, open_orders)
    SELECT placed.data->>'customer_id', jsonb_object_agg(stream_id, latest.version)
      FROM event_streams
      JOIN events AS latest USING (stream_id, stream_type, version)
      JOIN events AS placed USING (stream_id, stream_type)
     WHERE stream_type = 'Order' AND placed.version = 1
       AND latest.type IN ('OrderPlaced', 'PaymentConfirmationRequested', 'CheckoutAborted', 'CancelRequested')
     GROUP BY 1
"""


def upgrade() -> None:
    op.execute(CREATE_TABLE)
    op.execute(LIST_UNFINISHED_ORDERS)
