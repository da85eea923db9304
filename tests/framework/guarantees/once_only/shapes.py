"""The sagas of the plain system as data, from which `desk` declares them and the checker knows their effects."""

import random  # noqa: TID251  (a history must follow from its seed)
from dataclasses import dataclass
from enum import StrEnum

from pydantic import BaseModel

from tests.framework.guarantees.once_only.contracts import CHAIN, CHARGE, REVIEW, STORE

GENERATED_COUNT = 12
ITEMS = ("a", "b")


class Kind(StrEnum):
    """The kinds of step. `CHARGE` and `REVIEW` are external actions, and the second is pending at first."""

    LOCAL = "local"
    UNCOMPENSATED = "uncompensated"
    STORE = "store"
    ITEMS = "items"
    OUTSIDE = "outside"
    CHARGE = "charge"
    REVIEW = "review"
    WAIT = "wait"
    SLEEP = "sleep"


ACTIONS = {Kind.STORE: STORE, Kind.ITEMS: STORE, Kind.CHARGE: CHARGE, Kind.REVIEW: REVIEW}
SUSPENDING = {Kind.REVIEW, Kind.WAIT, Kind.SLEEP}


@dataclass(frozen=True)
class Shape:
    """A saga's declaration. Each word is a step, named `KIND` or `KIND-NUMBER`, and `+` joins parallel steps."""

    mode: str
    before: str
    pivot: str = "local-0"
    after: str = ""

    @property
    def steps_before(self) -> list[str]:
        return self.before.replace("+", " ").split()

    @property
    def steps(self) -> list[str]:
        return [*self.steps_before, *self.pivot.split(), *self.after.replace("+", " ").split()]

    @property
    def is_cancellable(self) -> bool:
        kinds = set(map(kind_of, self.steps))
        return Kind.OUTSIDE not in kinds and not kinds.isdisjoint(ACTIONS)


class Order(BaseModel, frozen=True):
    """A saga's input, which also says what its client does.

    Attributes:
        rejected_at: The step that rejects the order.
        aborted_at: The local step that aborts its own saga, or the wait at which the client does.
        rejects_repeat: The local pivot rejects a second call, like one that expects a pending order.
        is_direct: Start with `sagas.run`, and not with a command.
        is_cancelled: The client cancels the saga if it completes.
        api_fault: `throttle` if the outside API answers the steps' calls with 429 until the saga compensates, for which
            the client aborts it. `fail-once` if it applies each call's first request, and answers it with 503.
        details: A value that a handler can change.
    """

    shape: str
    key: str = ""
    rejected_at: str = ""
    aborted_at: str = ""
    rejects_repeat: bool = False
    is_direct: bool = False
    is_cancelled: bool = False
    api_fault: str = ""
    details: dict[str, str] = {}


FIXED_SHAPES = {
    "pivot": Shape("saga", ""),
    "saga": Shape("saga", "local uncompensated store+outside wait", after="local-1"),
    "pending": Shape("saga", "items review local", pivot="store"),
    "tcc": Shape("tcc", "store+charge local"),
    "twophase": Shape("twophase", "store charge local"),
}
CALL_SHAPES = {"outside": Shape("saga", "outside"), "charge": Shape("saga", "charge")}
# Each begins with a step that a failure must compensate.
BEHAVIOUR_SHAPES = {
    "local": Shape("saga", "local-1 local-2", after="local-3"),
    **{
        step: Shape("saga", f"local-1 {step}")
        for step in ("store", "items", "outside", "charge", "review")
    },
    **{mode: Shape(mode, "local-1 store") for mode in ("tcc", "twophase")},
    "chain": Shape("saga", " ".join(CHAIN)),
}
BEHAVIOUR_SEED = "behaviours"


def kind_of(step: str) -> Kind:
    return Kind(step.partition("-")[0])


def list_shapes(seed: str) -> dict[str, Shape]:
    """Return the fixed shapes, and generated ones unless the seed is empty. `BEHAVIOUR_SEED` has its own."""
    if seed == BEHAVIOUR_SEED:
        return BEHAVIOUR_SHAPES
    if not seed:
        return FIXED_SHAPES | CALL_SHAPES
    choices = random.Random(seed)  # noqa: S311
    return FIXED_SHAPES | {
        f"generated-{number}": _generate_shape(choices) for number in range(GENERATED_COUNT)
    }


def _generate_shape(choices: random.Random) -> Shape:
    mode, numbers = choices.choice(["saga", "saga", "tcc", "twophase"]), iter(range(1, 100))
    kinds = [kind for kind in Kind if mode == "saga" or kind not in SUSPENDING]

    def generate_groups(count: int, allowed: list[Kind]) -> list[str]:
        groups = (choices.choices(allowed, k=choices.choice([1, 1, 2, 3])) for _ in range(count))
        return ["+".join(f"{kind}-{next(numbers)}" for kind in group) for group in groups]

    before = ["store", *generate_groups(choices.randint(0, 3), kinds)]
    choices.shuffle(before)
    pivot = choices.choice(
        ["", "local-0", "local-0", *(["store-0", "outside-0"] if mode == "saga" else [])]
    )
    later_kinds: list[Kind] = [
        kind for kind in kinds if kind not in {Kind.WAIT, Kind.UNCOMPENSATED}
    ]
    after = generate_groups(choices.randint(0, 2), later_kinds) if pivot else []
    return Shape(mode, " ".join(before), pivot, " ".join(after))


def generate_order(choices: random.Random, shapes: dict[str, Shape]) -> Order:
    name, shape = choices.choice(list(shapes.items()))
    steps = [*shape.steps_before, *shape.pivot.split()]
    rejecting = [step for step in steps if kind_of(step) not in {Kind.WAIT, Kind.SLEEP}]
    calls_first = not {Kind.OUTSIDE, Kind.CHARGE}.isdisjoint(map(kind_of, shape.steps_before))
    return Order(
        shape=name,
        rejected_at=choices.choice(rejecting) if choices.random() < 0.3 else "",
        rejects_repeat=choices.random() < 0.5,
        is_direct=choices.random() < 0.5,
        is_cancelled=shape.is_cancellable and choices.random() < 0.3,
        api_fault=choices.choice(["", "", "", "fail-once", "throttle" if calls_first else ""]),
    )
