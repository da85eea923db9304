"""Work that concurrent callers share: batches, cohorts and single flight."""
