"""Actions that call an outside system: record the intent, call outside any transaction, record the result."""
