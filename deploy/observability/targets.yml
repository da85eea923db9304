# The admin ports of the services in docker-compose.yml.
- targets: ["order-admin:8121"]
  labels: {service: order}
- targets: ["payment-admin:8122"]
  labels: {service: payment}
- targets: ["inventory-admin:8123"]
  labels: {service: inventory}
- targets: ["shipping-admin:8124"]
  labels: {service: shipping}
- targets: ["psp-admin:8129"]
  labels: {service: psp}
