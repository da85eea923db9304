// Places, reads, lists and cancels an order over REST, with types generated from the service's OpenAPI document.
//
//   export DOCKYARD=/path/to/dockyard ORDERS=http://127.0.0.1:8101 ORDERS_GRPC=127.0.0.1:9101
//   export TOKEN=$(dockyard token ada)
//   npm install && npm run generate && npm run build
//   node built/rest.js

import { randomUUID } from "node:crypto";
import createClient from "openapi-fetch";
import type { paths } from "./orders.js";

// The token identifies the customer.
const headers = { Authorization: `Bearer ${process.env.TOKEN}` };
const client = createClient<paths>({ baseUrl: process.env.ORDERS, headers });

// The server responds when the order has finished, or after 20 seconds.
const prefer = "wait=20";
const placed = await client.POST("/v1/orders", {
  params: { header: { "Idempotency-Key": randomUUID(), prefer } },
  body: {
    lines: [{ sku: "lamp", quantity: 2 }],
    card_token: "tok_ok",
    ship_to: { name: "Ada", street: "Quay 1", city: "Hamburg", postcode: "20457", zone: "DE" },
  },
});
// Every error is a problem details object (RFC 9457) with a stable `code` and a human-readable `detail`.
if (placed.error) throw new Error(placed.error.detail);
const order = placed.data;
console.log("placed", order.status, order.total.minor_units, order.total.currency);

// Reads are eventually consistent. Pass the position of a write to read your own write.
const header = { "Dockyard-After": placed.response.headers.get("Dockyard-Position") ?? "" };
const read = await client.GET("/v1/orders/{order_id}", { params: { path: { order_id: order.order_id }, header } });
console.log("read", read.data?.status);

const listed = await client.GET("/v1/orders", { params: { header } });
console.log("listed", listed.data?.orders[0]?.order_id === order.order_id);

const cancelled = await client.POST("/v1/orders/{order_id}/cancel", {
  params: { path: { order_id: order.order_id }, header: { "Idempotency-Key": randomUUID(), prefer } },
});
console.log("cancelled", cancelled.data?.status);

const missing = await client.GET("/v1/orders/{order_id}", { params: { path: { order_id: "ord_unknown" } } });
console.log("error", missing.error?.code);
