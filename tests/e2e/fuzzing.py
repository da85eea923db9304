"""Which requests may be refused although the OpenAPI document allows them: what `test_documents.py` adds to its tool.

Everything else that a document allows has to be accepted, and everything that it does not has to be refused.
"""

from collections.abc import Mapping
from typing import Any

import schemathesis
from schemathesis import Case, CheckContext, Response
from schemathesis.openapi.checks import RejectedPositiveData
from schemathesis.specs.openapi.checks import positive_data_acceptance

# By the code of the problem: what depends on more than the request.
STATE_DEPENDENT_CODES: Mapping[str, str] = {
    "idempotency-key-reused": "which keys were used before",
    "naive-not-allowed": "whether naive checkouts are switched on",
    "page-token-invalid": "which tokens a page gave out",
    "position-invalid": "which positions a write gave out",
    "unknown-card": "which cards there are",
}
# By operation: lists whose objects name each value of a field once. JSON Schema has no words for that.
UNIQUE_FIELDS: Mapping[str, tuple[str, str]] = {
    "POST /v1/carriers": ("zones", "zone"),
    "POST /v1/products": ("products", "sku"),
    "POST /v1/deductions": ("lines", "sku"),
    "POST /v1/orders": ("lines", "sku"),
}
# Nor for this: a version, or an instant that the calendar has.
AS_OF = "as_of"


@schemathesis.check
def accepts_documented_requests(context: CheckContext, response: Response, case: Case[Any]) -> bool | None:
    """The tool's own check, but for the refusals above."""
    try:
        return positive_data_acceptance(context, response, case)
    except RejectedPositiveData:
        if response.json()["code"] in STATE_DEPENDENT_CODES or _breaks_rule_outside_schema(case):
            return None
        raise


def _breaks_rule_outside_schema(case: Case[Any]) -> bool:
    if case.operation.label not in UNIQUE_FIELDS:
        return AS_OF in (case.query or {})
    list_name, field = UNIQUE_FIELDS[case.operation.label]
    body: Any = case.body
    values = [item[field] for item in body[list_name]]
    return len(set(values)) < len(values)
