"""The pages of the tutorial, in the order in which tutorial_checks.py follows them."""

PAGES = [
    "README.md",
    "first-service.md",
    "participants.md",
    "saga.md",
    "read-model.md",
    "testing.md",
    "crash.md",
]
