"""The private package that checks and runs the handlers of an application."""
