"""Infrastructure that every service process needs: settings, database, Redis, batching, background tasks."""
