"""Tests of the rule by which `make costs` passes or fails."""

from lab.benchmarks.costs.figures import ABOVE, BELOW, NO_FIGURE, NOT_MEASURED, compare


def test_a_rise_of_more_than_15_percent_and_a_missing_row_fail_but_a_fall_is_only_reported() -> (
    None
):
    counts = {"at the limit": 115, "above": 116, "below": 84, "was zero": 1, "new": 5}
    figures = {"at the limit": 100, "above": 100, "below": 100, "was zero": 0, "removed": 5}

    rows = compare({"saga": counts}, {"saga": figures})

    assert {row.name: (row.verdict, row.has_failed) for row in rows} == {
        "at the limit": ("", False),
        "above": (ABOVE, True),
        "below": (BELOW, False),
        "was zero": (ABOVE, True),
        "new": (NO_FIGURE, True),
        "removed": (NOT_MEASURED, True),
    }
