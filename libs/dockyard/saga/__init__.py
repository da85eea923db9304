"""Saga orchestration, including try-confirm-cancel (TCC) and two-phase commit. See docs/coordination.md."""
