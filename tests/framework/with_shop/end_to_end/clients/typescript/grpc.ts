// Places, reads, lists and cancels an order over gRPC, with a client generated from Dockyard's protobuf files.
//
//   export DOCKYARD=/path/to/dockyard ORDERS=http://127.0.0.1:8101 ORDERS_GRPC=127.0.0.1:9101
//   export TOKEN=$(dockyard token ada)
//   npm install && npm run generate && npm run build
//   node built/grpc.js

import { randomUUID } from "node:crypto";
import { Code, ConnectError, createClient, type Interceptor } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";
import { OrderService, OrderStatus } from "./shop/order/v1/order_pb.js";

// The token identifies the customer.
const authorise: Interceptor = (next) => (request) => {
  request.header.set("authorization", `Bearer ${process.env.TOKEN}`);
  return next(request);
};
const transport = createGrpcTransport({ baseUrl: `http://${process.env.ORDERS_GRPC}`, interceptors: [authorise] });
const client = createClient(OrderService, transport);

// The server responds when the order has finished, or after 20 seconds.
const { order, position } = await client.placeOrder({
  idempotencyKey: randomUUID(),
  lines: [{ sku: "lamp", quantity: 2 }],
  cardToken: "tok_ok",
  shipTo: { name: "Ada", street: "Quay 1", city: "Hamburg", postcode: "20457", zone: "DE" },
  waitSeconds: 20,
});
if (!order) throw new Error("the response has no order");
console.log("placed", OrderStatus[order.status], Number(order.total?.minorUnits), order.total?.currency);

// Reads are eventually consistent. Pass the position of a write to read your own write.
const read = await client.getOrder({ orderId: order.orderId, after: position });
console.log("read", OrderStatus[read.order?.status ?? 0]);

const listed = await client.listOrders({ after: position });
console.log("listed", listed.orders[0]?.orderId === order.orderId);

const cancelled = await client.cancelOrder({ idempotencyKey: randomUUID(), orderId: order.orderId, waitSeconds: 20 });
console.log("cancelled", OrderStatus[cancelled.order?.status ?? 0]);

const missing = await client.getOrder({ orderId: "ord_unknown" }).catch(ConnectError.from);
console.log("error", missing instanceof ConnectError && Code[missing.code]);
