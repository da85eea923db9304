"""Basic types without I/O that all other code can use: errors, ids, money and field validation."""
