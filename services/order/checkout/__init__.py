"""The checkout in each coordination mode, and its cancellation."""
