"""A running service: what an application and the framework use of it, and the unit of work of one transaction."""
