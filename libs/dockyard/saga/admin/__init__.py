"""The admin API, with which operators inspect and repair distributed transactions. See docs/coordination.md."""
