"""Mutants of `dockyard check`."""

from tests.repository.mutants.mutant import Mutant

MUTANTS = (
    Mutant(
        "a new required field passes the check",
        "libs/dockyard_cli/check/payload_changes.py",
        "elif new[name].has_default:",
        "elif True:",
        ("tests/cli/check/unit/test_check_payloads.py::test_changes_to_fields",),
    ),
    Mutant(
        "changed steps of a saga pass the check",
        "libs/dockyard_cli/check/compatibility.py",
        "yield CheckFinding(subject, difference, remedy)",
        "yield CheckFinding(subject, difference)",
        ("tests/cli/check/unit/test_check_contracts.py::test_changed_steps_need_a_new_version",),
    ),
    Mutant(
        "reordered enum members pass the check",
        "libs/dockyard_cli/check/payload_changes.py",
        "after = new.members.get(name, before)",
        "after = before",
        ("tests/cli/check/unit/test_check_payloads.py::test_changes_to_fields",),
    ),
)
