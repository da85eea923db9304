"""The private package that checks and runs an application's handlers. ADR 60 describes its modules."""
