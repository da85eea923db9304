"""The shipping database's first migration: carriers, capacity, shipments."""

from alembic import op

revision = "v1"
down_revision = None

SHIPPING_DDL = (
    """
    CREATE TABLE carriers (
        carrier_id text COLLATE "C" PRIMARY KEY,
        name text COLLATE "C" NOT NULL
    )
    """,
    """
    CREATE TABLE carrier_zones (
        carrier_id text COLLATE "C" NOT NULL REFERENCES carriers,
        zone text COLLATE "C" NOT NULL,
        parcels_per_day int NOT NULL CHECK (parcels_per_day >= 0),
        PRIMARY KEY (carrier_id, zone)
    )
    """,
    """
    CREATE TABLE capacity_days (
        carrier_id text COLLATE "C" NOT NULL,
        zone text COLLATE "C" NOT NULL,
        ship_date date NOT NULL,
        booked int NOT NULL CHECK (booked >= 0),
        capacity int NOT NULL,
        CONSTRAINT capacity_days_not_overbooked CHECK (booked <= capacity),
        PRIMARY KEY (carrier_id, zone, ship_date),
        FOREIGN KEY (carrier_id, zone) REFERENCES carrier_zones
    ) WITH (fillfactor = 20)
    """,
    """
    CREATE TABLE shipments (
        shipment_id text COLLATE "C" PRIMARY KEY,
        transaction_id text COLLATE "C" NOT NULL UNIQUE,
        carrier_id text COLLATE "C" NOT NULL,
        zone text COLLATE "C" NOT NULL,
        ship_date date NOT NULL,
        parcels int NOT NULL,
        address jsonb NOT NULL,
        status text COLLATE "C" NOT NULL CHECK (status IN ('held', 'booked', 'released', 'dispatched', 'cancelled')),
        label text COLLATE "C" NOT NULL,
        booked_at timestamptz NOT NULL
    ) WITH (fillfactor = 85)
    """,
)


def upgrade() -> None:
    for statement in SHIPPING_DDL:
        op.execute(statement)
