# Restrict `to` to the addresses of your PostgreSQL servers, and add any other system that your audit reads.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: audit-to-postgres}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: tools}}
  policyTypes: [Egress]
  egress:
    - to: [{ipBlock: {cidr: 0.0.0.0/0}}]
      ports: [{port: 5432}]
