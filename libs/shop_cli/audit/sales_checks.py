"""The audit of the reports service (G10): its totals must equal those of the orders' events up to its position."""

from collections.abc import AsyncIterator

from sqlalchemy import text

from dockyard.audit import Checked, Databases, Finding, Violation, invariant

SELECT_POSITION = text(
    """
    SELECT sequence FROM dockyard.projections
     WHERE name = 'sales' AND NOT EXISTS (SELECT FROM dockyard.quarantined_streams WHERE projection = name)
    """
)
# A day's total has an empty SKU, and its count is that of the orders.
SELECT_REPORTED = text(
    """
    SELECT day, currency, '', orders, revenue_minor FROM daily_sales WHERE (orders, revenue_minor) <> (0, 0)
     UNION ALL
    SELECT day, currency, sku, units, revenue_minor FROM product_sales WHERE (units, revenue_minor) <> (0, 0)
    """
)
# The same rows, derived from the stored events without the code of either service.
SOLD_SQL = """
    WITH sold AS (
        SELECT stream_id FROM dockyard.events WHERE sequence <= $1 AND type IN ('OrderConfirmed', 'OrderCancelled')
         GROUP BY stream_id HAVING bool_and(type = 'OrderConfirmed')
    ), sales AS (
        SELECT ((data->>'at')::timestamptz AT TIME ZONE 'UTC')::date AS day, data->'total'->>'currency' AS currency,
               (data->'total'->>'minor_units')::numeric AS revenue, data->'lines' AS lines
          FROM dockyard.events JOIN sold USING (stream_id) WHERE type = 'OrderPlaced'
    )
    SELECT day, currency, '', count(*), sum(revenue) FROM sales GROUP BY day, currency
     UNION ALL
    SELECT day, currency, sku, sum(quantity), sum(quantity * (unit_price->>'minor_units')::numeric)
      FROM sales, jsonb_to_recordset(lines) AS line (sku text, quantity int, unit_price jsonb)
     GROUP BY day, currency, sku
"""


@invariant
async def reports_match_orders(db: Databases) -> AsyncIterator[Finding]:
    """Check that the reported sales of each day and product equal those of the orders."""
    # The built-in invariants wait for a projection that lags, and report one that has stopped.
    position = await db["reports"].scalar(SELECT_POSITION) if "reports" in db else None
    if position is None:
        return

    rows = await db["reports"].execute(SELECT_REPORTED)
    reported = {
        (day, currency, sku): (count, revenue) for day, currency, sku, count, revenue in rows
    }

    # A new connection, because an earlier snapshot could lack events that the reports already have.
    connection = await db.connect("order")
    try:
        records = await connection.fetch(SOLD_SQL, position)
    finally:
        await connection.close()
    sold = {
        (day, currency, sku): (count, revenue) for day, currency, sku, count, revenue in records
    }

    for key in sorted(reported.keys() | sold.keys()):
        if reported.get(key) != sold.get(key):
            count, revenue = reported.get(key, (0, 0))
            sold_count, sold_revenue = sold.get(key, (0, 0))
            message = f"reported {count} for {revenue} minor units, but sold {sold_count} for {sold_revenue}"
            yield Violation(
                " ".join(filter(None, map(str, key))),
                message,
                rule="sales-mismatch",
                labels={"guarantee": "G10", "coordination": ""},
            )

    yield Checked({"sales_totals": len(sold)})
