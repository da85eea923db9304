"""The service: its declaration, startup and graceful shutdown."""
