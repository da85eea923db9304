// A stand-in for an existing gRPC service. It keeps its charges in memory, and prints each movement of money.

const { randomUUID } = require("node:crypto");
const grpc = require("@grpc/grpc-js");
const protoLoader = require("@grpc/proto-loader");

const { HOST = "127.0.0.1", PORT = 8301 } = process.env;

const definition = protoLoader.loadSync(`${__dirname}/v1/payments.proto`);
const { PaymentService } = grpc.loadPackageDefinition(definition).payments.v1;

const charges = new Map();

function charge({ request }, respond) {
  if (request.cardToken === "tok_declined") {
    return respond({ code: grpc.status.FAILED_PRECONDITION, details: "the card was declined" });
  }

  const chargeId = randomUUID();
  charges.set(chargeId, request.amountCents);

  console.log(`charged ${request.amountCents}`);
  respond(null, { chargeId });
}

function refund({ request }, respond) {
  if (!charges.has(request.chargeId)) {
    return respond({ code: grpc.status.NOT_FOUND, details: "there is no such charge" });
  }

  console.log(`refunded ${charges.get(request.chargeId)}`);
  respond(null, {});
}

const server = new grpc.Server();
server.addService(PaymentService.service, { charge, refund });

server.bindAsync(`${HOST}:${PORT}`, grpc.ServerCredentials.createInsecure(), (error) => {
  if (error) throw error;
});
