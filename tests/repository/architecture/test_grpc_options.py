"""A check of the names of all gRPC options in the repository, because grpcio ignores an unknown one silently."""

import re
from importlib.metadata import files
from pathlib import Path

ROOT = Path(__file__).parents[3]
OPTION = re.compile(r'\(\s*"(grpc\.[a-z0-9_.]+)",')


def test_the_installed_grpcio_knows_every_option() -> None:
    (library,) = (file for file in files("grpcio") or () if file.suffix in {".so", ".pyd"})
    known = set(re.findall(rb"grpc\.[a-z0-9_.]+", library.read_binary()))
    sources = [
        path
        for directory in ("libs", "services", "lab", "examples")
        for pattern in ("*.py", "*.py.jinja")
        for path in (ROOT / directory).rglob(pattern)
    ]
    used = {name for path in sources for name in OPTION.findall(path.read_text(encoding="utf-8"))}

    assert "grpc.keepalive_time_ms" in used
    assert [name for name in sorted(used) if name.encode() not in known] == []
