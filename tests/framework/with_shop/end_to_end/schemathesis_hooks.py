"""A Schemathesis check that the API accepts the requests that its OpenAPI document allows.

A rejection is tolerated if it depends on the server's state or on a rule that JSON Schema cannot express.
`test_openapi_conformance.py` loads the check.
"""

from collections.abc import Mapping
from typing import Any

import schemathesis
from schemathesis import Case, CheckContext, Response
from schemathesis.openapi.checks import RejectedPositiveData
from schemathesis.specs.openapi.checks import positive_data_acceptance

# Problem codes that depend on the server's state, and the state that each depends on.
STATE_DEPENDENT_CODES: Mapping[str, str] = {
    "idempotency-key-reused": "the idempotency keys used so far",
    "coordination-not-allowed": "the modes that are turned on",
    "page-token-invalid": "the page tokens issued so far",
    "position-invalid": "the positions returned by writes",
    "unknown-card": "the known card tokens",
}
# By operation: a list in the body, and the field that must be unique in it. JSON Schema cannot express this.
UNIQUE_FIELDS: Mapping[str, tuple[str, str]] = {
    "POST /v1/carriers": ("zones", "zone"),
    "POST /v1/products": ("products", "sku"),
    "POST /v1/deductions": ("lines", "sku"),
    "POST /v1/orders": ("lines", "sku"),
}
# Nor can it express that these query parameters must be valid times or ranges, or for `as_of` a version number.
TIME_PARAMETERS = frozenset({"as_of", "placed_from", "placed_before", "first_day", "last_day"})
# The start of the problem's detail if a signal does not have the type for which its saga is waiting at that moment.
WRONG_SIGNAL = "the signal for "


@schemathesis.check
def accepts_documented_requests(
    context: CheckContext, response: Response, case: Case[Any]
) -> bool | None:
    """Check that the API accepts a request that its OpenAPI document allows, as a Schemathesis check.

    Rejections that depend on the server's state, or on a rule that JSON Schema cannot express, are tolerated.
    """
    try:
        return positive_data_acceptance(context, response, case)
    except RejectedPositiveData:
        problem = response.json()
        depends_on_state = problem["code"] in STATE_DEPENDENT_CODES or problem["detail"].startswith(
            WRONG_SIGNAL
        )
        if depends_on_state or _breaks_rule_outside_schema(case):
            return None
        raise


def _breaks_rule_outside_schema(case: Case[Any]) -> bool:
    if case.operation.label not in UNIQUE_FIELDS:
        return not TIME_PARAMETERS.isdisjoint(case.query or {})
    list_name, field = UNIQUE_FIELDS[case.operation.label]
    body: Any = case.body
    values = [item[field] for item in body[list_name]]
    if field == "zone":  # A country's code may be in either case.
        values = [value.upper() for value in values]
    return len(set(values)) < len(values)
