"""Validates AsyncAPI documents with the official parser. The stage `asyncapi` installs it and runs this file."""

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest

from tests.cli.asyncapi.asyncapi_command import DOCUMENT, run_asyncapi
from tests.repository.architecture.source_files import ROOT

# Prints the errors and warnings, whose severities are 0 and 1.
VALIDATE = """
const { Parser } = require("@asyncapi/parser");
new Parser().parse(require("fs").readFileSync(0, "utf8")).then(({ diagnostics }) => {
  const problems = diagnostics.filter(({ severity }) => severity < 2);
  console.log(JSON.stringify(problems.map(({ path, message }) => `${path.join(".")}: ${message}`)));
});
"""


def find_problems(document: dict[str, Any]) -> list[str]:
    result = subprocess.run(
        ["node", "-e", VALIDATE],
        input=json.dumps(document),
        stdout=subprocess.PIPE,
        text=True,
        check=True,
    )
    return list(json.loads(result.stdout))


@pytest.mark.parametrize("directory", [ROOT, ROOT / "examples/travel"], ids=["shop", "travel"])
def test_the_document_of_a_system_is_valid(directory: Path) -> None:
    result = run_asyncapi(directory)
    assert result.returncode == 0, result.stderr
    document = json.loads(result.stdout)
    assert document["operations"] and find_problems(document) == []


def test_every_kind_of_payload_is_valid() -> None:
    assert find_problems(DOCUMENT) == []


def test_the_parser_reports_a_missing_schema() -> None:
    assert find_problems(DOCUMENT | {"components": DOCUMENT["components"] | {"schemas": {}}})
