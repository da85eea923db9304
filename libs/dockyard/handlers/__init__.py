"""The checks and the execution of an application's handlers: each in a transaction, with a timeout."""
