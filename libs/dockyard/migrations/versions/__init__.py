"""The framework's migration scripts."""
