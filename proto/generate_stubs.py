"""The build script that generates Python stubs from the protobuf contracts.

`dockyard/order/v1/order.proto` becomes `dockyard_contracts.order.v1`. protoc derives a stub's module from the file
path, but `dockyard` is already the CLI's package. The script therefore compiles a descriptor set, renames its files,
and generates the stubs from that. Messages and services keep their names.
"""

import sys
from importlib.resources import files
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from google.protobuf.descriptor_pb2 import FileDescriptorSet
from grpc_tools import protoc

CONTRACTS: Final = Path(__file__).parent
ROOT: Final = CONTRACTS.parent
STUBS: Final = "dockyard_contracts"
OUTPUTS: Final = ("--python_out=", "--grpc_python_out=", "--mypy_out=quiet:", "--mypy_grpc_out=quiet:")


def run_protoc(*arguments: str) -> None:
    """Run protoc and exit with status 1 if it fails, leaving protoc to print the error."""
    if protoc.main(["protoc", *arguments]) != 0:
        sys.exit(1)


def to_stub_path(path: str) -> str:
    return path.replace("dockyard/", f"{STUBS}/", 1)


def main() -> None:
    sources = sorted(str(path.relative_to(CONTRACTS)) for path in CONTRACTS.rglob("*.proto"))
    for stub in (ROOT / STUBS).rglob("*_pb2*.py*"):
        stub.unlink()
    with TemporaryDirectory() as directory:
        compiled = Path(directory, "contracts.binpb")
        builtin_include = f"-I{files('grpc_tools') / '_proto'}"
        run_protoc(
            f"-I{CONTRACTS}", builtin_include, "--include_imports", "--include_source_info", f"-o{compiled}", *sources
        )
        contracts = FileDescriptorSet.FromString(compiled.read_bytes())
        for contract in contracts.file:
            contract.name = to_stub_path(contract.name)
            contract.dependency[:] = map(to_stub_path, contract.dependency)
        compiled.write_bytes(contracts.SerializeToString())
        run_protoc(
            f"--descriptor_set_in={compiled}", *(f"{output}{ROOT}" for output in OUTPUTS), *map(to_stub_path, sources)
        )


if __name__ == "__main__":
    main()
