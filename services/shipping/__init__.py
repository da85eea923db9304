"""The shipping service: carriers, their daily capacity, and shipments."""
