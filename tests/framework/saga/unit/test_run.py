"""Tests that a saga's steps see the same values before and after they were stored."""

from dataclasses import dataclass

import pytest
from pydantic import BaseModel, SecretStr

from dockyard import Saga, SagaRun
from dockyard.execution_mode import ExecutionMode
from dockyard.payloads import Codec
from dockyard.saga.declaration.definition import Step
from dockyard.saga.declaration.run import SagaStep
from tests.framework.saga.unit.step_builders import remote


@dataclass
class Basket:
    quantities: dict[str, int]


def test_requests_do_not_depend_on_the_stored_order_of_keys() -> None:
    codec = Codec(Basket)
    step = SagaStep[Basket](Step("quote", remote("quote"), result_codec=codec))

    def build_requests(quantities: dict[str, int]) -> list[bytes]:
        stored = {"quantities": quantities}
        run = SagaRun(codec, ExecutionMode.IMMEDIATE, "order_1", stored, {"quote": stored})
        return [codec.encode(run.input), codec.encode(run[step])]

    assert build_requests({"apple": 1, "fig": 2}) == build_requests({"fig": 2, "apple": 1})


def test_input_field_that_would_be_stored_masked_is_rejected() -> None:
    class Payment(BaseModel):
        card: SecretStr | None

    with pytest.raises(TypeError, match=r"Payment\.card .* `sensitive`"):
        Saga("pay", input=Payment, sensitive=["card"])
