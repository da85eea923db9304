"""Tests of the request types that an action's contract accepts."""

from dataclasses import dataclass

import pytest
from pydantic import BaseModel

from dockyard import Action


@dataclass
class Guests:
    names: frozenset[str] | None


class Rooms(BaseModel):
    by_floor: dict[int, list[Guests]]


class Route(BaseModel):
    stops: list[str]
    detour: "Route | None"


@pytest.mark.parametrize("request_type", [Guests, Rooms])
def test_request_with_a_set_is_refused_because_its_encoding_differs_between_processes(request_type: type) -> None:
    with pytest.raises(TypeError, match="use a list"):
        Action("hotels", "reserve", request=request_type)


def test_recursive_request_and_a_result_with_a_set_are_accepted() -> None:
    Action("hotels", "reserve", request=Route, result=Guests)
