"""The payment service: card payments at an outside provider, and their double-entry ledger."""
