"""Tests that every marked field is found in a payload, and that a mark which could not be erased is refused."""

from dataclasses import dataclass, make_dataclass
from datetime import timedelta
from typing import Annotated, Any, Generic, NamedTuple, NewType, Optional, TypeAliasType, TypeVar
from uuid import UUID

import msgspec
import pydantic.dataclasses
import pytest
from google.protobuf.api_pb2 import Api, Method
from pydantic import (
    BaseModel,
    Field,
    Json,
    RootModel,
    create_model,
    field_serializer,
    model_validator,
)
from pydantic.alias_generators import to_camel
from typing_extensions import TypedDict

from dockyard import (
    Action,
    Aggregate,
    InvalidRequestError,
    Personal,
    Saga,
    SagaRun,
    Service,
    Transaction,
    mark_personal,
)
from dockyard.erasure import ErasureRequest, erase_action
from dockyard.payloads import Codec
from dockyard.personal_data import clear_values, find_values
from dockyard.saga.declaration.definition import InvalidSagaDefinitionError

Name = Annotated[str | None, Personal(subject="person_id")]


@dataclass(frozen=True)
class Person:
    person_id: int
    name: Name


class Renamed(msgspec.Struct, rename="camel"):
    person_id: UUID
    full_name: Optional[Annotated[str, Personal(subject="person_id")]]  # noqa: UP045


class Group(BaseModel):
    leader: Person | None
    rows: list[tuple[Person, ...]]
    by_role: dict[str, Person]
    note: Annotated[dict[str, str] | None, Personal()] = None


def test_values_are_found_at_any_depth_with_their_subjects() -> None:
    group = Group(
        leader=None,
        rows=[(Person(1, "Ada"), Person(2, None))],
        by_role={"": Person(3, "Alan")},
        note={},
    )
    data = Codec(Group).to_json(group)
    values = find_values(Group, data, "group-1")
    assert values == [
        ("1", ("rows", 0, 0, "name"), "Ada"),
        ("3", ("by_role", "", "name"), "Alan"),
        ("group-1", ("note",), {}),
    ]
    clear_values(data, values[:1])
    assert Codec(Group).from_json(data) == group.model_copy(
        update={"rows": [(Person(1, None), Person(2, None))]}
    )

    data = Codec(Renamed).to_json(Renamed(UUID(int=1), "Ada"))
    assert find_values(Renamed, data, "") == [(str(UUID(int=1)), ("fullName",), "Ada")]


class Early(BaseModel):
    later: "list[Later]"  # noqa: UP037


class Later(BaseModel):
    person_id: str
    address: Annotated[Latest | None, Personal(subject="person_id")]


EARLY_CODEC = Codec(Early)


class Latest(BaseModel):
    street: str


def test_a_mark_is_found_in_a_model_that_names_a_later_class() -> None:
    data = {"later": [{"person_id": "ada", "address": {"street": "Kai 1"}}]}
    assert find_values(EARLY_CODEC.type, data, "") == [
        ("ada", ("later", 0, "address"), {"street": "Kai 1"})
    ]


def test_a_marked_protobuf_field_is_cleared_in_the_message() -> None:
    mark_personal(Method, "request_type_url", subject="name")
    api = Api(
        methods=[
            Method(name="ada", request_type_url="a"),
            Method(name="alan", request_type_url="b"),
        ]
    )
    values = find_values(Api, Codec(Api).to_json(api), "")
    clear_values(api, [value for value in values if value.subject == "alan"])
    assert [method.request_type_url for method in api.methods] == ["a", ""]
    for field, subject in (
        ("missing", ""),
        ("name", "missing"),
        ("name", "request_streaming"),
        ("name", "name"),
    ):
        with pytest.raises(ValueError, match=r"no field|another string field"):
            mark_personal(Method, field, subject=subject)


class Typed(TypedDict):
    name: Name


class Pair(NamedTuple):
    person: Person


class Listed(msgspec.Struct, array_like=True):
    person_id: str
    name: Name


class Tree(BaseModel):
    person: Person
    children: list[Tree]


T = TypeVar("T")


@dataclass(frozen=True)
class Page(Generic[T]):  # noqa: UP046  (the older syntax must work too)
    items: list[T]


class PeoplePage(Page[Person]):
    pass


class CamelCase(BaseModel, alias_generator=to_camel):
    person: Person


@dataclass(frozen=True)
class Aliased:
    name: Annotated[str | None, Personal(), Field(alias="fullName")]


@pydantic.dataclasses.dataclass(config={"alias_generator": to_camel})
class AliasIgnored:
    full_name: Annotated[str | None, Personal()]


class Flattened(BaseModel):
    person: Person

    @field_serializer("person")
    def flatten(self, person: Person) -> str:
        return f"{person.person_id} {person.name}"


HIDING_TYPES = (
    *(Person | str, tuple[Person, int], Pair, Listed, Tree, RootModel[list[Person]], PeoplePage),
    NewType("Leader", Person),
    create_model("Team", people=TypeAliasType("People", list[Person])),  # type: ignore[call-overload]
    *(CamelCase, create_model("Outer", inner=Aliased), AliasIgnored, Flattened),
    create_model("Encoded", person=Json[Person]),
)


@pytest.mark.parametrize(
    ("annotation", "remedy"),
    [
        (Annotated[str, Personal()], "is None after an erasure"),
        (Annotated[str | None, Personal], "needs parentheses"),
        (
            Annotated[str | None, Personal(subject="missing")],
            "must be an unmarked str, int or UUID field",
        ),
        (
            Annotated[str | None, Personal(subject="field")],
            "must be an unmarked str, int or UUID field",
        ),
        (list[Annotated[str | None, Personal()]], "marks a whole field"),
        (Typed, "make Typed a dataclass"),
        *((hidden, "mark the whole field") for hidden in HIDING_TYPES),
    ],
)
def test_a_mark_that_could_not_be_erased_is_refused(annotation: Any, remedy: str) -> None:
    with pytest.raises(TypeError, match=remedy):
        Codec(make_dataclass("Payload", [("field", annotation)]))


@pytest.mark.parametrize("mark", [Personal(), Personal])
def test_a_mark_as_a_default_is_refused(mark: Any) -> None:
    fields: Any = [("person_id", str), ("name", str | None, mark), ("age", int, 0)]
    for model in (
        make_dataclass("Payload", fields),
        pydantic.dataclasses.dataclass(make_dataclass("Payload", fields)),
        msgspec.defstruct("Payload", fields),
        create_model("Payload", name=(str | None, mark)),
    ):
        with pytest.raises(TypeError, match=r"default of Payload.name: write `name: Annotated"):
            Codec(model)


def test_mistakes_in_declaring_an_erasure_name_their_remedy() -> None:
    decorator: Any = Service("club").erasure
    with pytest.raises(TypeError, match="needs parentheses"):
        decorator(print)
    with pytest.raises(InvalidSagaDefinitionError, match="pivot=True"):
        Saga("forget", input=ErasureRequest).step(erase_action("club"), lambda run: run.input)


def test_results_and_signals_cannot_have_personal_data() -> None:
    async def command(tx: Transaction, request: Person) -> Group:
        raise NotImplementedError

    async def step(tx: Transaction, run: SagaRun[Person]) -> Group:
        raise NotImplementedError

    saga = Saga("saga", input=Person)
    for declare in (
        lambda: Action("club", "find", request=Person, result=Group),
        lambda: Service("club").command()(command),
        lambda: saga.local()(step),
        lambda: saga.wait("answer", signal=Group, timeout=timedelta(days=1)),
    ):
        with pytest.raises(
            (TypeError, InvalidSagaDefinitionError),
            match=r"cannot have personal data.*Do not just remove",
        ):
            declare()


class Joined(BaseModel):
    person_id: str
    name: Name

    @model_validator(mode="after")
    def require_name(self) -> Joined:
        assert self.name or self.person_id != "strict"
        return self


class Member(Aggregate, events=[Joined]):
    def apply(self, event: Any) -> None:
        pass


@pytest.mark.parametrize(
    ("person_id", "remedy"),
    [("", "`person_id` must not be empty"), ("strict", "must also be valid")],
)
def test_an_event_that_could_not_be_erased_is_not_recorded(person_id: str, remedy: str) -> None:
    with pytest.raises(TypeError, match=remedy):
        Member("m-1").record(Joined(person_id=person_id, name="Ada"))


def test_a_subject_that_postgresql_could_not_index_is_an_invalid_request() -> None:
    with pytest.raises(InvalidRequestError, match="at most 2000 bytes"):
        Member("m-1").record(Joined(person_id="ä" * 1000, name="Ada"))
