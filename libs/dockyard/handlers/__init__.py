"""How an application's handlers are checked and run: each in a transaction, with a timeout."""
