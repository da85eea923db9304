"""Choreographed sagas, in which services react to each other's events without a coordinator."""
