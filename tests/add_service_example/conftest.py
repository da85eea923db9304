"""Pytest configuration that skips `files/`, whose tests run only after installation into a repository copy."""

collect_ignore = ["files"]
