"""Compilation of a new service's .proto file."""

import os
import subprocess
import sys
import sysconfig
import tempfile
from importlib.util import find_spec
from pathlib import Path

from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.generator.files import write_files

PROTOC_OUTPUTS = (
    "--python_out=.",
    "--grpc_python_out=.",
    "--mypy_out=quiet:.",
    "--mypy_grpc_out=quiet:.",
)


def compile_stubs(name: Path, text: str) -> dict[Path, str]:
    """Compile a .proto file, and return the stubs by their paths relative to the import root.

    Args:
        name: The file's path relative to the directory `proto`.
        text: Its content.

    Raises:
        HostEnvironmentError: If the compiler is not installed or fails.
    """
    if not (find_spec("grpc_tools") and find_spec("mypy_protobuf")):
        raise HostEnvironmentError(
            "--grpc needs the protobuf compiler: install grpcio-tools and mypy-protobuf"
        )

    # protoc looks for its plugins on the PATH, and the virtual environment need not be active.
    search_path = os.pathsep.join((sysconfig.get_path("scripts"), os.environ.get("PATH", "")))
    environ = os.environ | {"PATH": search_path}

    with tempfile.TemporaryDirectory(prefix="dockyard-stubs-") as directory:
        write_files({Path(directory, name): text})
        protoc = [sys.executable, "-P", "-m", "grpc_tools.protoc"]
        command = [*protoc, "-I.", *PROTOC_OUTPUTS, str(name)]
        result = subprocess.run(
            command, cwd=directory, env=environ, capture_output=True, text=True, check=False
        )
        if result.returncode:
            raise HostEnvironmentError(f"protoc failed: {result.stderr.strip()}")

        stubs = sorted(Path(directory).rglob("*_pb2*"))
        return {path.relative_to(directory): path.read_text(encoding="utf-8") for path in stubs}
