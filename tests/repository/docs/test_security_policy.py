"""A test that every protection in SECURITY.md is followed by tests that exist."""

from tests.repository.architecture.source_files import MENTION, ROOT, defined_names


def read_protections() -> list[str]:
    """Return each list item of the section "Protections", with the tests that are nested in it."""
    section = (
        (ROOT / ".github/SECURITY.md")
        .read_text()
        .partition("\n## Protections\n")[2]
        .partition("\n## ")[0]
    )
    return section.split("\n- ")[1:]


def test_every_protection_names_tests_that_exist() -> None:
    protections = read_protections()
    assert protections
    for protection in protections:
        tests = [MENTION.match(item) for item in protection.split("\n  - ")[1:]]
        assert tests, f"name a test for: {protection}"
        for test in tests:
            assert test and test["name"] in defined_names(ROOT / test["path"]), protection
            assert test["name"].rpartition(".")[2].startswith("test_"), protection
