"""The web console: server-rendered pages over the services' admin APIs. See docs/console.md and ADR 36."""
