"""Shared libraries for building the services: sagas, messaging, resilience, telemetry and more."""
