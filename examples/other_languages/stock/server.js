// A stock service that takes part in sagas and in TCC. Its tables are in barrier.sql and stock.sql.

const { NodeSDK } = require("@opentelemetry/sdk-node");
const { HttpInstrumentation } = require("@opentelemetry/instrumentation-http");

// This continues the trace in the header `traceparent`. It works only if it runs before Express is loaded.
new NodeSDK({ serviceName: "stock", instrumentations: [new HttpInstrumentation()] }).start();

const { createHash, timingSafeEqual } = require("node:crypto");
const express = require("express");
const { Pool } = require("pg");

const { DATABASE_URL, STOCK_SECRET, HOST = "127.0.0.1", PORT = 8300 } = process.env;
if (!DATABASE_URL || !STOCK_SECRET) {
  throw new Error("stock cannot start: set DATABASE_URL and STOCK_SECRET");
}

const pool = new Pool({
  connectionString: DATABASE_URL,
  connectionTimeoutMillis: 4000,
  statement_timeout: 4000,
  // Without this, a frozen replica would keep its row locks.
  idle_in_transaction_session_timeout: 10000,
});

// Without listeners, a lost connection would end the process. The pool's event repeats the connection's.
pool.on("connect", (db) => db.on("error", (error) => console.error("database connection failed:", error)));
pool.on("error", () => {});

// DO UPDATE locks the row. With DO NOTHING, two concurrent confirms could both read the state 'held'.
const LOCK_STEP = `
  WITH step AS (
    INSERT INTO barrier (key) VALUES ($1)
    ON CONFLICT (key) DO UPDATE SET updated_at = now()
    RETURNING state
  )
  SELECT state, new_state, has_effect
    FROM step LEFT JOIN barrier_rule ON operation = $2 AND old_state = state`;

const SAVE_STATE = "UPDATE barrier SET state = $2 WHERE key = $1";

// Apply an operation at most once. `applyEffect` returns false to reject, and must then have written nothing.
async function passBarrier(db, key, operation, applyEffect) {
  const { rows } = await db.query(LOCK_STEP, [key, operation]);
  const step = rows[0];
  if (step.new_state === null) {
    return { status: 409, state: step.state };
  }

  if (step.has_effect && !(await applyEffect())) {
    if (step.state !== "new") {
      throw new Error(`${operation} of ${key} failed: only execute and try may reject`);
    }

    // The rejection commits too. Otherwise a late copy could succeed after the saga has given up.
    await db.query(SAVE_STATE, [key, "rejected"]);
    return { status: 409, state: "rejected" };
  }

  await db.query(SAVE_STATE, [key, step.new_state]);
  return { status: 200, state: step.new_state };
}

// The state and the effect commit together. With two commits, a crash between them would lose or repeat the effect.
async function inTransaction(work) {
  const db = await pool.connect();
  try {
    await db.query("BEGIN");
    const result = await work(db);
    await db.query("COMMIT");
    db.release();
    return result;
  } catch (error) {
    // This closes the connection, which rolls the transaction back.
    db.release(true);
    throw error;
  }
}

// Each operation moves a quantity from one column of the table `stock` to another.
const MOVES = new Map([
  ["execute", { from: "available", to: "sold" }],
  ["compensate", { from: "sold", to: "available" }],
  ["try", { from: "available", to: "held" }],
  ["confirm", { from: "held", to: "sold" }],
  ["cancel", { from: "held", to: "available" }],
]);

async function moveStock(db, operation, item) {
  const { from, to } = MOVES.get(operation);
  const update = `UPDATE stock SET ${from} = ${from} - $2, ${to} = ${to} + $2 WHERE sku = $1 AND ${from} >= $2`;

  const { rowCount } = await db.query(update, [item.sku, item.quantity]);
  return rowCount === 1;
}

function authenticate(request, response, next) {
  // With `===`, the time of the comparison would reveal the secret. Hashing makes the lengths equal.
  const hash = (text) => createHash("sha256").update(text).digest();
  const received = hash(request.get("Authorization") ?? "");

  if (!timingSafeEqual(received, hash(`Bearer ${STOCK_SECRET}`))) {
    return response.set("WWW-Authenticate", "Bearer").sendStatus(401);
  }
  next();
}

function isValid(key, operation, item) {
  const hasSku = typeof item?.sku === "string" && /^[\w-]{1,64}$/.test(item.sku);
  const hasQuantity = Number.isInteger(item?.quantity) && item.quantity >= 1 && item.quantity <= 100;
  return /^[0-9a-f]{32}$/.test(key) && MOVES.has(operation) && hasSku && hasQuantity;
}

const app = express();
app.use(authenticate, express.json({ limit: "1kb" }));

app.put("/sales/:key/:operation", async (request, response) => {
  const { key, operation } = request.params;
  const item = request.body;
  if (!isValid(key, operation, item)) {
    return response.sendStatus(400);
  }

  const { status, state } = await inTransaction((db) =>
    passBarrier(db, key, operation, () => moveStock(db, operation, item)),
  );
  response.status(status).json({ state });
});

// Express's own error handler would send the stack trace to the caller.
app.use((error, request, response, next) => {
  console.error("stock request failed:", error);
  response.sendStatus(error.status ?? 500);
});

app.listen(PORT, HOST, (error) => {
  if (error) throw error;
});
