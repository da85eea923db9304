"""Rendering of the generator's templates, and writing of new files that can be undone."""

import shutil
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path

import jinja2

from dockyard.errors import InvalidRequestError
from dockyard_cli.errors import translate_write_errors


class GeneratorError(InvalidRequestError):
    """An error raised when a project or service cannot be generated as requested. The CLI exits with code 2."""


def render(template: str, **values: object) -> str:
    """Render a template, such as `participant/api.py`, with the given variables."""
    return _create_environment().get_template(f"{template}.jinja").render(values)


def render_directory(directory: str, **values: object) -> dict[Path, str]:
    """Render every template in a directory, such as `project`, and return the texts by their paths within it."""
    names = _create_environment().list_templates(["jinja"])
    templates = [Path(name.removesuffix(".jinja")) for name in names]
    return {
        path.relative_to(directory): render(str(path), **values)
        for path in templates
        if path.parts[0] == directory
    }


@cache
def _create_environment() -> jinja2.Environment:
    environment = jinja2.Environment(
        loader=jinja2.PackageLoader("dockyard_cli.generator"),
        autoescape=jinja2.select_autoescape(),
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        keep_trailing_newline=True,
    )

    # The position of an import depends on the service's name.
    environment.filters["sort_lines"] = lambda text: "".join(sorted(text.splitlines(keepends=True)))
    return environment


def check_absent(paths: Iterable[Path], hint: str) -> None:
    """Raise `GeneratorError` if one of the paths exists, because the generator never replaces a user's file."""
    for path in paths:
        if path.exists() or path.is_symlink():
            raise GeneratorError(f"{path} already exists: remove it, or {hint}")


def write_files(files: Mapping[Path, str | bytes]) -> None:
    """Write files, and create their directories. Raises `HostEnvironmentError` if that fails."""
    for path, content in files.items():
        with translate_write_errors(path, "choose another directory"):
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content.encode() if isinstance(content, str) else content)


@contextmanager
def undo_on_error(paths: Iterable[Path]) -> Iterator[None]:
    """If the block fails, restore the files that existed, and remove the other paths and their new directories."""
    contents = {}
    new = set()
    for path in paths:
        if path.is_file():
            contents[path] = path.read_bytes()
        new |= {parent for parent in (path, *path.parents) if not parent.exists()}

    try:
        yield
    except BaseException:
        for path in new:
            shutil.rmtree(path, ignore_errors=True)
            with suppress(OSError):
                path.unlink()

        changed = {path: old for path, old in contents.items() if path.read_bytes() != old}
        write_files(changed)
        raise
