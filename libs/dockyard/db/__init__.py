"""PostgreSQL access: connection pools, transactions and migrations."""
