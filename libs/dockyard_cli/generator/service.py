"""Generation of a new service: its package, contract, stubs and tests, and its entry in `dockyard.toml`."""

import builtins
import keyword
import re
import sys
from collections import Counter
from dataclasses import dataclass
from importlib.util import find_spec
from pathlib import Path

import tomlkit

from dockyard_cli.deployment import write_generated_files
from dockyard_cli.generator.files import (
    GeneratorError,
    check_absent,
    render,
    undo_on_error,
    write_files,
)
from dockyard_cli.generator.stubs import compile_stubs
from dockyard_cli.generator.topics import DeclaredTopic, add_member
from dockyard_cli.system import FILE_NAME, NAME_PATTERN, RESERVED_NAMES, System, find_unused_port
from dockyard_cli.user_input import extend_list, read_text_file

PARTICIPANT = "participant"
COORDINATOR = "coordinator"
SUBSCRIBER = "subscriber"
READ_MODEL = "read_model"
PLAIN = "plain"
# A contract is imported under its service's name, so it would hide these variables of a saga's module. The other names
# are directories of a project.
GENERATOR_NAMES = ("run", "service", "tx", "proto", "services", "tests", "vendor")


@dataclass(frozen=True, slots=True)
class RoleTemplates:
    """The templates of one kind of service.

    Attributes:
        directory: The directory of the templates. Two roles may share one.
        api: The resource after which the gRPC API is named.
        handlers: The module that declares the handlers.
        other_modules: Its modules besides that one, the models and the APIs.
    """

    directory: str
    api: str
    handlers: str
    other_modules: tuple[str, ...] = ()


ROLES = {
    PARTICIPANT: RoleTemplates("participant", "Item", "saga_step"),
    COORDINATOR: RoleTemplates("coordinator", "Booking", "commands", ("saga",)),
    SUBSCRIBER: RoleTemplates("consumer", "Count", "subscriptions", ("counts",)),
    READ_MODEL: RoleTemplates("consumer", "Count", "projection", ("counts",)),
    PLAIN: RoleTemplates("plain", "Note", "commands"),
}


@dataclass(frozen=True, slots=True)
class NewService:
    """A service to generate.

    Attributes:
        name: The name of the service and of its package.
        role: A key of `ROLES`.
        grpc: True to add a gRPC API for clients, with a .proto file.
        topic: The topic of a subscriber or of a read model.
    """

    name: str
    role: str
    grpc: bool = False
    topic: DeclaredTopic | None = None

    def render(self, system: System, source: Path) -> dict[Path, str]:
        """Return the service's files, with its package in the directory `source`."""
        root = Path(system.root)
        package = source / self.name
        role = ROLES[self.role]

        # A new service names its files as its neighbours do.
        first_migration = _find_usual_name(
            source, "*/migrations/versions/v1_*.py", "v1_create_tables"
        )
        handlers = role.handlers
        if self.role == PARTICIPANT:
            handlers = _find_usual_name(source, "*/*_step.py", handlers)

        modules = ["models", *role.other_modules, "api"]
        if self.grpc:
            modules.append("grpc")

        templates = {
            **{package / module: f"service/{module}" for module in ("main.py", "service.py")},
            package / f"{handlers}.py": f"{role.directory}/{role.handlers}.py",
            **{package / f"{module}.py": f"{role.directory}/{module}.py" for module in modules},
            package / f"migrations/versions/{first_migration}.py": f"{role.directory}/migration.py",
            root / f"tests/test_{self.name}.py": f"{role.directory}/test.py",
        }
        if self.role == PARTICIPANT:
            templates[_contracts_directory(system) / f"{self.name}.py"] = "participant/contract.py"
        if self.grpc:
            proto_file = root / f"proto/{self.name}/v1/{role.api.lower()}.proto"
            templates[proto_file] = f"{role.directory}/api.proto"

        values = {
            "name": self.name,
            "hyphenated": self.name.replace("_", "-"),
            "grpc": self.grpc,
            "api": role.api,
            "handlers": handlers,
            "contracts": system.contracts,
            "topic": self.topic,
            "is_read_model": self.role == READ_MODEL,
        }
        files = {path: render(name, **values) for path, name in templates.items()}
        return {package / "__init__.py": "", **files}


def add_service(file: Path, service: NewService, caller: str = "") -> list[Path]:
    """Add a service to a system, and return the files that were written. After an error, nothing has changed.

    Args:
        file: The system's `dockyard.toml`.
        service: What to generate.
        caller: The service to whose `peers` the new one is added, if any.

    Raises:
        GeneratorError: If the name cannot be used, the system has no place for a contract, or the topic must be
            edited by hand.
        HostEnvironmentError: If a file cannot be written, or the protobuf compiler is missing.
    """
    system = System.load(file)
    check_name(service.name, system)

    source = _find_source(system)
    files = service.render(system, source)
    if service.role == PARTICIPANT and not _contracts_directory(system).exists():
        text = render("project/services/contracts/__init__.py")
        files[_contracts_directory(system) / "__init__.py"] = text

    proto_files = {path: text for path, text in files.items() if path.suffix == ".proto"}
    for path, text in proto_files.items():
        stubs = compile_stubs(path.relative_to(Path(system.root, "proto")), text)
        files |= {source / name: stub for name, stub in stubs.items()}

    check_absent(files, "choose another name")
    if service.topic:
        argument = "readers" if service.role == READ_MODEL else "subscribers"
        files |= add_member(service.topic, argument, service.name)

    files[file] = _add_entry(read_text_file(file), system, service, caller)
    with undo_on_error(files):
        write_files(files)
        written = [*files]
        if not system.embedded_names:
            written += write_generated_files(System.load(file))
        return written


def check_name(name: str, system: System) -> None:
    """Raise `GeneratorError` unless `name` can be that of a new service, of its package and of its host."""
    packages = {service.package for service in system.services.values()}
    modules = [Path(source, name + suffix) for source in system.sources for suffix in ("", ".py")]

    if not re.fullmatch(r"[a-z][a-z0-9]*(_[a-z0-9]+)*", name):
        problem = "must start with a-z, and have only a-z, 0-9 and single underscores between them"
    elif not NAME_PATTERN.fullmatch(name):
        problem = "has more than 28 characters"
    elif name in (*system.services, *packages):
        problem = f"is already used in {FILE_NAME}"
    elif name in (*RESERVED_NAMES, *GENERATOR_NAMES, system.contracts.partition(".")[0]):
        problem = "is reserved"
    elif keyword.iskeyword(name) or hasattr(builtins, name):
        problem = "is a keyword or a built-in name of Python"
    elif existing := [path for path in modules if path.exists()]:
        problem = f"is already used by {existing[0]}"
    elif name in sys.stdlib_module_names:
        problem = "would hide a module of the standard library"
    elif find_spec(name) is not None:
        problem = "would hide an installed package"
    else:
        return

    raise GeneratorError(f"the name {name!r} {problem}: choose another")


def _contracts_directory(system: System) -> Path:
    """Return the package for a new contract: in the source that has its top-level name, or else in the first."""
    top, *rest = system.contracts.split(".")
    found = (
        source
        for source in system.sources
        if Path(source, top).is_dir() or Path(source, f"{top}.py").is_file()
    )
    contracts = Path(next(found, system.sources[0]), top, *rest)

    module = contracts.with_suffix(".py")
    if not contracts.is_dir() and module.is_file():
        raise GeneratorError(
            f"{module} is a module, but a new contract needs a package: move it to {contracts / '__init__.py'}, "
            f"or name another package with the key `contracts` in {FILE_NAME}"
        )
    return contracts


def _find_source(system: System) -> Path:
    """Return the source directory for a new service: the first with a service or the contracts, or else the first."""
    packages = [system.contracts, *(service.package for service in system.services.values())]
    for source in map(Path, system.sources):
        if any(source.joinpath(*package.split(".")).is_dir() for package in packages):
            return source
    return Path(system.sources[0])


def _add_entry(text: str, system: System, service: NewService, caller: str) -> str:
    """Return the text of `dockyard.toml` with the new service. Comments and the ports of other services are kept."""
    document = tomlkit.parse(text)
    services = document.setdefault("services", tomlkit.table(is_super_table=True))
    assert isinstance(services, dict)
    if caller:
        extend_list(services[caller], "peers", [service.name])

    publishers = service.topic.publishers if service.topic else ()
    entry: dict[str, object] = {}
    if service.role == COORDINATOR:
        entry = {"peers": []}
    elif service.role == READ_MODEL:
        entry = {"redis": False, "follows": [*publishers]}
    elif service.role == SUBSCRIBER:
        # A publisher that has had only readers needs Redis from now on.
        for publisher in publishers:
            services.get(publisher, {}).pop("redis", None)

    # Default ports follow the order of the entries, so a new last entry moves none.
    if system.has_fixed_ports:
        used = {port for other in system.services.values() for port in other.ports}
        lowest_port = min(other.http_port for other in system.services.values())
        entry["port"] = find_unused_port(used, lowest_port)

    services[service.name] = entry
    return tomlkit.dumps(document)


def _find_usual_name(source: Path, pattern: str, default: str) -> str:
    """Return the name, without `.py`, that most of the existing services give to a kind of file."""
    counts = Counter(path.stem for path in sorted(source.glob(pattern)))
    name, count = max(counts.items(), key=lambda item: item[1], default=(default, 0))
    return name if count > 1 else default
