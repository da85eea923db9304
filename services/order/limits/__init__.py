"""The limits on new orders."""
