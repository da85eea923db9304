"""Observability: structured logs, Prometheus metrics and OpenTelemetry traces. See docs/observability.md."""
