"""The startup option with which a control group's services run without some of their safeguards."""

from collections.abc import Mapping, Sequence


def without_safeguards(disabled: Mapping[str, str]) -> dict[str, Sequence[str]]:
    """Return the value of `PlatformOptions.entry_points` that disables safeguards.

    Args:
        disabled: By service, a comma-separated list of barrier, inbox, decision-log, concurrency-limit, rate-limit,
            breaker and retry-budget.
    """
    return {service: ("lab.run_without_safeguards", names) for service, names in disabled.items()}
