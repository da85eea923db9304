"""The command `dockyard asyncapi`, and the shop's committed document."""

import os
import subprocess
import sys
from pathlib import Path

from dockyard_cli.asyncapi.document import build_document, describe_service
from tests.cli.asyncapi.sample_events import service

DOCUMENT = build_document("samples", [describe_service(service)])


def run_asyncapi(directory: Path) -> subprocess.CompletedProcess[str]:
    environ = os.environ | {"DOCKYARD_SYSTEM": str(directory / "dockyard.toml")}
    command = [sys.executable, "-m", "dockyard_cli", "asyncapi", "--json"]
    return subprocess.run(command, env=environ, capture_output=True, text=True, check=False)
