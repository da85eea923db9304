"""A generator of random programs that use a SQLAlchemy session as an ordinary handler does.

A program is a sequence of steps on two accounts and three cards. Each operation is a method of
`Interpreter` in random_program_interpreter.py, and its options are that method's arguments.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from random import Random  # noqa: TID251  (a program must follow from its seed)
from textwrap import indent
from typing import Literal

ROWS = ("account 1", "account 2", "card 1", "card 2", "card 3")
MAX_SAVEPOINT_DEPTH = 2

# How often each operation is chosen, relative to the others.
WEIGHTS = {
    "get": 5,
    "select": 5,
    "load_related": 2,
    "keep": 4,
    "add": 5,
    "add_to_kept": 4,
    "merge_kept": 1,
    "copy_to_mirror": 1,
    "add_in_sql": 1,
    "set_label": 2,
    "drop": 1.5,
    "flush": 2,
    "refresh": 2.5,
    "expire": 1.5,
    "expire_all": 0.3,
    "update": 2,
    "delete": 1,
    "savepoint": 4,
    "pause": 7,
}

# The values of each option. A value that is listed twice is chosen twice as often.
LOCKS = (None, None, None, "update", "update", "update of", "share")
RARELY = (False, False, False, True)
OPTIONS: dict[str, dict[str, Sequence[object]]] = {
    "get": {"lock": LOCKS, "populate_existing": RARELY},
    "select": {
        "lock": LOCKS,
        "populate_existing": RARELY,
        "loader": (None, None, "selectin", "joined", "only label", "only balance"),
        "all_rows": (False, True),
    },
    "refresh": {"lock": LOCKS, "attribute": (None, None, "balance", "label")},
    "expire": {"attribute": (None, "balance")},
    "update": {"synchronize": ("auto", "auto", "fetch"), "returning": (False, False, True)},
    "delete": {"through": ("session", "orphan", "statement")},
}

Ending = Literal["release", "raise", "violate a constraint"]
ENDINGS: Sequence[Ending] = ("release", "raise", "raise", "violate a constraint")


@dataclass(frozen=True)
class Step:
    """One operation on one of `ROWS`."""

    operation: str
    row: str
    options: Mapping[str, object] = field(default_factory=dict)


@dataclass(frozen=True)
class Savepoint:
    """A `session.begin_nested()` block. Every ending except "release" rolls it back."""

    ending: Ending
    steps: Program


Program = tuple[Step | Savepoint, ...]


def create_random(seed: int) -> Random:
    return Random(seed)  # noqa: S311


def generate_program(seed: int) -> Program:
    """Generate the program of a seed. It uses few rows, so that its steps affect each other."""
    random = create_random(seed)
    row_count = random.choice([1, 1, 2, 3])
    rows = random.sample(ROWS, row_count)

    return generate_steps(random, rows, length=random.randint(4, 14))


def generate_steps(random: Random, rows: Sequence[str], length: int, depth: int = 0) -> Program:
    """Generate at most `length` steps on `rows`, inside `depth` savepoints."""
    steps: list[Step | Savepoint] = []

    for operation in random.choices(list(WEIGHTS), list(WEIGHTS.values()), k=length):
        if operation != "savepoint":
            choices = OPTIONS.get(operation, {})
            options = {name: random.choice(values) for name, values in choices.items()}
            steps.append(Step(operation, random.choice(rows), options))
        elif depth < MAX_SAVEPOINT_DEPTH:
            inner_steps = generate_steps(random, rows, random.randint(1, 5), depth + 1)
            steps.append(Savepoint(random.choice(ENDINGS), inner_steps))

    return tuple(steps)


def rolls_back_savepoint(program: Program) -> bool:
    """Return whether a program rolls back a savepoint, at any depth."""
    savepoints = [step for step in program if isinstance(step, Savepoint)]
    return any(
        savepoint.ending != "release" or rolls_back_savepoint(savepoint.steps)
        for savepoint in savepoints
    )


def list_smaller_programs(program: Program) -> Iterator[Program]:
    """Yield each program that lacks one step, or has a savepoint's steps without the savepoint."""
    for index, step in enumerate(program):
        before = program[:index]
        after = program[index + 1 :]
        yield (*before, *after)

        if isinstance(step, Savepoint):
            yield (*before, *step.steps, *after)
            for fewer_steps in list_smaller_programs(step.steps):
                yield (*before, replace(step, steps=fewer_steps), *after)


def format_program(program: Program) -> str:
    """Return a program as text, with one step on each line."""
    lines = []
    for step in program:
        if isinstance(step, Savepoint):
            lines.append(f"savepoint, and then {step.ending}:")
            lines.append(indent(format_program(step.steps), "    "))
        else:
            options = [f"{name}={value!r}" for name, value in step.options.items() if value]
            arguments = ", ".join([step.row, *options])
            lines.append(f"{step.operation}({arguments})")

    return "\n".join(lines)
