"""The sections that the tests add to pytest's terminal summary."""

# Tests record properties under these names for the terminal summary. Each section has a title and a label for its
# count.
KILLED, EXPLORED = "killed", "explored"
SUMMARY_SECTIONS = {
    KILLED: ("recovery after a crash at each failpoint", "failpoints, all converged"),
    EXPLORED: ("exhaustive model checks", "models, all invariants hold in every state"),
}
