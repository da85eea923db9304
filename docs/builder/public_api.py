"""The public API, read from the source with griffe. The reference pages and libs/public-api.txt both come from it.

It has the exported names, the settings, and the types that an application receives from them without importing them.
A member of one of these classes is public unless it starts with an underscore, or libs/internal.toml excludes it. See
docs/reference/stability.md.

`python -m docs.builder.public_api` rewrites libs/public-api.txt.
"""

import tomllib
from collections.abc import Iterator
from importlib import import_module
from itertools import takewhile
from pathlib import Path

import griffe
from griffe import (
    Attribute,
    Class,
    Expr,
    ExprCall,
    ExprKeyword,
    ExprName,
    Function,
    Object,
    TypeAlias,
)

LIBS = Path(__file__).parents[2] / "libs"
SNAPSHOT = LIBS / "public-api.txt"
PUBLIC_MODULES = [
    *sorted(".".join(stub.parent.relative_to(LIBS).parts) for stub in LIBS.rglob("__init__.pyi")),
    "dockyard.validation",
]
# An application uses these too, although no signature leads to them.
OTHER_TYPES = (
    "dockyard.kafka.settings.KafkaSettings",
    "dockyard.resilience.call_policy.CallPolicy",
    "dockyard.request.metadata.RequestMetadata",
    "dockyard.settings.MigrationSettings",
    "dockyard_cli.local.platform.LocalPlatform",
)
PUBLIC_SPECIAL_METHODS = ("__init__", "__call__", "__getitem__")
HEADER = (
    "# The public API. `make api-accept` writes this file, and a test compares it with the code."
)


class PublicApi:
    """The public objects.

    Attributes:
        exported: The objects that an application imports, by the path from which it does.
        received: The classes and type aliases that their signatures lead to, by the path of their definition.
    """

    def __init__(self) -> None:
        loader = griffe.GriffeLoader(
            search_paths=[LIBS], docstring_parser="google", allow_inspection=False
        )
        for package in ("dockyard", "dockyard_cli"):
            loader.load(package)
        self._modules = loader.modules_collection

        paths = (
            f"{module}.{name}"
            for module in PUBLIC_MODULES
            for name in sorted(import_module(module).__all__)
        )
        self.exported = {path: self._get(path) for path in paths}
        self._exported_paths = {item.path for item in self.exported.values()}
        self._internal = tomllib.loads((LIBS / "internal.toml").read_text())
        self.received = self._find_received()

    def format(self) -> str:
        """Return the text of the snapshot."""
        lines = [HEADER]
        for path, item in self.exported.items():
            lines += ["", *self._format(path, item)]

        lines += [
            "",
            "# Types that an application receives. Their members are stable, but not their names.",
        ]
        for item in sorted(self.received.values(), key=lambda item: item.name):
            lines += ["", *self._format(item.name, item)]
        return "\n".join(lines) + "\n"

    def members(self, cls: Class) -> dict[str, Object]:
        """Return the public members of a class, including those that it inherits from classes that are not exported."""
        owners = [cls, *takewhile(lambda base: base.path not in self._exported_paths, cls.mro())]
        internal = {
            name
            for owner in owners
            for name in self._internal["internal_members"].get(owner.name, ())
        }
        if cls.path not in self._exported_paths:
            internal.add("__init__")

        members = {
            name: member for owner in reversed(owners) for name, member in owner.members.items()
        }
        names = self._internal["public_members"].get(cls.name, members)
        return {
            name: self._get(member.path)
            for name, member in members.items()
            if name in names
            and name not in internal
            and (not name.startswith("_") or name in PUBLIC_SPECIAL_METHODS)
        }

    def _get(self, path: str) -> Object:
        item = self._modules[path]
        return item.final_target if item.is_alias else item  # type: ignore[no-any-return]

    def _resolve(self, name: ExprName) -> Object | None:
        """Return what a name in a signature refers to, or None if the framework does not define it."""
        try:
            return self._get(name.canonical_path)
        except KeyError, griffe.AliasResolutionError:
            return None

    def _find_received(self) -> dict[str, Object]:
        received = {path: self._get(path) for path in OTHER_TYPES}
        pending = [*self.exported.values(), *received.values()]

        while pending:
            names = self._names_in_types(pending.pop())
            for item in filter(None, map(self._resolve, names)):
                is_known = item.path in self._exported_paths or item.path in received
                is_internal = item.name in self._internal["internal_types"]
                if not is_known and _is_type(item) and not is_internal:
                    received[item.path] = item
                    pending.append(item)
        return received

    def _names_in_types(self, item: Object) -> Iterator[ExprName]:
        if isinstance(item, Class):
            for member in self.members(item).values():
                yield from self._names_in_types(member)
        elif isinstance(item, Function):
            for function in item.overloads or [item]:
                for parameter in function.parameters:
                    yield from _names(parameter.annotation)
                yield from _names(function.returns)
        elif isinstance(item, TypeAlias):
            yield from _names(item.value)
        elif isinstance(item, Attribute):
            yield from _names(item.value if _is_type(item) else item.annotation)

    def _format(self, name: str, item: Object) -> Iterator[str]:
        if isinstance(item, Class):
            private = {base.path for base in item.resolved_bases} - self._exported_paths
            bases = (
                str(base)
                for base in item.bases
                if getattr(base, "canonical_path", base) not in private
            )
            yield f"class {name}{_format_type_parameters(item)}({', '.join(bases)})".removesuffix(
                "()"
            )
            for member_name, member in sorted(self.members(item).items()):
                yield from (f"    {line}" for line in self._format(member_name, member))
        elif isinstance(item, Function):
            modifiers = sorted(item.labels & {"async", "classmethod", "staticmethod"})
            keywords = " ".join([*modifiers, "def"])
            for function in item.overloads or [item]:
                parameters = ", ".join(self._format_parameters(function))
                yield f"{keywords} {name}{_format_type_parameters(function)}({parameters}) -> {function.returns}"
        elif isinstance(item, TypeAlias):
            yield f"type {name}{_format_type_parameters(item)} = {item.value}"
        elif isinstance(item, Attribute):
            annotation = f": {item.annotation}" if item.annotation else ""
            is_constant = bool(item.labels & {"class-attribute", "module-attribute"})
            default = self._format_default(item.value) if is_constant else ""
            assignment = f" = {default}" if default else ""
            yield f"{name}{annotation}{assignment}"

    def _format_parameters(self, function: Function) -> Iterator[str]:
        previous = None
        for parameter in function.parameters:
            kind = parameter.kind and parameter.kind.name
            if previous == "positional_only" and kind != previous:
                yield "/"
            if kind == "keyword_only" and previous not in {kind, "var_positional"}:
                yield "*"
            previous = kind

            stars = {"var_positional": "*", "var_keyword": "**"}.get(kind or "", "")
            annotation = f": {parameter.annotation}" if parameter.annotation else ""
            default = "" if stars else self._format_default(parameter.default)
            assignment = f" = {default}" if default else ""
            yield f"{stars}{parameter.name}{annotation}{assignment}"

    def _format_default(self, value: str | Expr | None) -> str:
        """Return a default, with a constant's value instead of its name, and without the description of a field."""
        constant = self._resolve(value) if isinstance(value, ExprName) else None
        if isinstance(constant, Attribute):
            return self._format_default(constant.value)

        if isinstance(value, ExprCall) and str(value.function) in {"Field", "field"}:
            for item in value.arguments:
                if isinstance(item, ExprKeyword) and "default" in item.name:
                    return self._format_default(item.value)
            return ""

        return "" if value is None else str(value)


def _is_type(item: Object) -> bool:
    """Return whether an object is a class, or a type alias such as `Handler = Callable[...]`."""
    is_alias = (
        isinstance(item, Attribute)
        and bool(item.parent and item.parent.is_module)
        and not item.name.isupper()
    )
    is_call = isinstance(getattr(item, "value", None), ExprCall)
    return item.is_class or item.is_type_alias or (is_alias and not is_call)


def _format_type_parameters(item: Object) -> str:
    parameters = [
        parameter.name
        + (f": {parameter.bound}" if parameter.bound else "")
        + (f" = {parameter.default}" if parameter.default else "")
        for parameter in item.type_parameters
    ]
    return f"[{', '.join(parameters)}]" if parameters else ""


def _names(expression: str | Expr | None) -> Iterator[ExprName]:
    if isinstance(expression, Expr):
        yield from (part for part in expression.iterate(flat=True) if isinstance(part, ExprName))


if __name__ == "__main__":
    SNAPSHOT.write_text(PublicApi().format())
