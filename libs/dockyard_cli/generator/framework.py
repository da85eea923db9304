"""The source of the framework in a generated project: a wheel in its directory `vendor`, a path or a URL (ADR 34)."""

import base64
import hashlib
import io
import re
import zipfile
from collections.abc import Iterator
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path
from typing import Self

import dockyard
import dockyard_cli
from dockyard_cli.generator.files import GeneratorError, undo_on_error, write_files

DISTRIBUTION = "dockyard"
# The framework has a requirements file of its own, because pip cannot check the hash of a directory or a git URL.
LOCATION_FILE = Path("vendor/framework.txt")
LOCATION_HEADER = (
    "# Never list the framework by its name alone:"
    " in a registry, that name may belong to another project."
)
# The versions and hashes of the framework's dependencies, the development tools and uv. `make lock` writes them.
PINS = Path(__file__).with_name("pins")
WHEEL_METADATA = (
    b"Wheel-Version: 1.0\nGenerator: dockyard\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
)


@dataclass(frozen=True, slots=True)
class Framework:
    """The location from which a project installs the framework: a URL, or the relative path of the vendored wheel."""

    location: str

    @classmethod
    def vendored(cls) -> Self:
        """Return the location of the running framework's wheel in a project."""
        return cls(f"./vendor/{DISTRIBUTION}-{metadata.version(DISTRIBUTION)}-py3-none-any.whl")

    @classmethod
    def parse(cls, text: str) -> Self:
        """Convert a URL, or the path of a wheel or source directory, to a location. Raises `GeneratorError`."""
        if re.fullmatch(r"(git\+\w+|https)://\S+", text):
            if re.match(r"[^/]+//[^/]*:[^/]*@|(git\+)?https?://[^/]*@", text):
                raise GeneratorError(
                    "the framework's URL would be committed, so it must not contain credentials"
                )
            return cls(text)

        path = Path(text).resolve()
        is_wheel = path.suffix == ".whl" and path.is_file()
        if is_wheel or (path / DISTRIBUTION / "__init__.py").is_file():
            return cls(path.as_uri())

        raise GeneratorError(
            f"{text} is not the framework: pass its wheel, the directory `libs` of its repository, "
            "or a URL such as git+https://HOST/dockyard.git@TAG#subdirectory=libs"
        )

    @property
    def is_vendored(self) -> bool:
        return "://" not in self.location

    @property
    def requirement(self) -> str:
        """The line of a requirements file that installs the framework."""
        return self.location if self.is_vendored else f"{DISTRIBUTION} @ {self.location}"

    def create_files(self, root: Path) -> dict[Path, str | bytes]:
        """Return the contents of the directory `vendor` of the project in `root`."""
        wheel = {root / self.location: build_wheel()} if self.is_vendored else {}
        pins = {root / "vendor" / path.name: path.read_bytes() for path in PINS.glob("*.txt")}
        return {root / LOCATION_FILE: f"{LOCATION_HEADER}\n{self.requirement}\n", **pins, **wheel}


def vendor_framework(root: Path) -> Path:
    """Make a generated project use a copy of the running framework, and return the path of the wheel.

    Raises:
        GeneratorError: If the project has no `vendor/framework.txt`.
    """
    framework = Framework.vendored()
    if not (root / LOCATION_FILE).is_file():
        raise GeneratorError(
            f"{root} does not install the framework from {LOCATION_FILE}: run this command in a project from"
            " `dockyard new project`"
        )

    files = framework.create_files(root)
    with undo_on_error(files):
        write_files(files)

    old_wheels = {*root.glob(f"vendor/{DISTRIBUTION}-*.whl")} - files.keys()
    for old_wheel in old_wheels:
        old_wheel.unlink()
    return root / framework.location


def build_wheel() -> bytes:
    """Pack the running framework as a wheel. The same files always give the same bytes.

    This needs no source tree, build tool or network, and works for an editable installation too. See the "Binary
    distribution format" of the Python Packaging User Guide.
    """
    info = f"{DISTRIBUTION}-{metadata.version(DISTRIBUTION)}.dist-info"
    files = {
        **dict(_read_packages()),
        **dict(_read_metadata(info)),
        f"{info}/WHEEL": WHEEL_METADATA,
    }

    record = [
        f"{name},sha256={_digest(content)},{len(content)}\n" for name, content in files.items()
    ]
    files[f"{info}/RECORD"] = "".join([*record, f"{info}/RECORD,,\n"]).encode()

    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as wheel:
        for name, content in files.items():
            entry = zipfile.ZipInfo(name)
            entry.external_attr = 0o100644 << 16
            wheel.writestr(entry, content, zipfile.ZIP_DEFLATED)
    return buffer.getvalue()


def _read_packages() -> Iterator[tuple[str, bytes]]:
    for package in (dockyard, dockyard_cli):
        directory = Path(package.__path__[0])
        for path in sorted(directory.rglob("*")):
            name = path.relative_to(directory.parent)
            if path.is_file() and not _is_local_file(name):
                yield name.as_posix(), path.read_bytes()


def _is_local_file(path: Path) -> bool:
    """Return whether a file is a cache or is hidden, as `.env` is. The template of a hidden file is neither."""
    is_hidden = path.suffix != ".jinja" and any(part.startswith(".") for part in path.parts)
    return is_hidden or "__pycache__" in path.parts


def _read_metadata(info: str) -> Iterator[tuple[str, bytes]]:
    """Yield the metadata files that came from the original wheel, and not from its installer."""
    for path in sorted(metadata.files(DISTRIBUTION) or ()):
        if path.parts[0] == info and path.parts[1] in ("METADATA", "entry_points.txt", "licenses"):
            yield path.as_posix(), path.read_binary()


def _digest(content: bytes) -> str:
    return base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
