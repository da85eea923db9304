# Adds SQL statements to the traces, without their parameter values. See docs/patterns/tracing.md.
#
#   export COMPOSE_FILE=docker-compose.yml:deploy/docker-compose.sql-traces.yml
#   docker compose up --build --detach

# The image's own entry point, under OpenTelemetry's launcher. Dockyard still sets up the tracer provider.
x-instrumented: &instrumented
  entrypoint: [opentelemetry-instrument, --configurator, none, python, -P, -m, dockyard]

# List every service and replica of docker-compose.yml, and no others.
services:
  order: *instrumented
  order-2: *instrumented
  payment: *instrumented
  payment-2: *instrumented
  inventory: *instrumented
  inventory-2: *instrumented
  shipping: *instrumented
  shipping-2: *instrumented
  cart: *instrumented
  cart-2: *instrumented
  reports: *instrumented
  reports-2: *instrumented
  storefront: *instrumented
  storefront-2: *instrumented
  psp: *instrumented
