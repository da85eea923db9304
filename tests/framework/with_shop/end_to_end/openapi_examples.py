"""Helpers that build the requests that Swagger UI's "Try it out" would send for an OpenAPI document."""

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

# The services generate these, so a user copies them from an earlier response.
GENERATED_IDS = frozenset({"order_id", "erasure_id", "payment_id", "shipment_id", "charge_id"})


@dataclass(frozen=True, slots=True)
class OpenApiExampleRequest:
    """An HTTP request for one OpenAPI operation, filled in with the documented example values."""

    operation_id: str
    method: str
    path: str
    path_values: dict[str, str]
    query: dict[str, str]
    headers: dict[str, str]
    body: Any

    def arguments(
        self, base_url: str, generated_ids: Mapping[str, str], **headers: str
    ) -> dict[str, Any]:
        """Return the keyword arguments with which `httpx.Client.request` sends an OpenAPI example request."""
        return {
            "method": self.method,
            "url": base_url + self.path.format_map({**self.path_values, **generated_ids}),
            "params": self.query,
            "headers": {"Content-Type": "application/json", **self.headers, **headers},
            "content": None if self.body is None else json.dumps(self.body),
        }


def operations(document: Mapping[str, Any]) -> Iterator[tuple[str, str, dict[str, Any]]]:
    """Yield the path, HTTP method and definition of each operation in an OpenAPI document, in order."""
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            yield path, method, operation


def example_requests(document: Mapping[str, Any]) -> Iterator[OpenApiExampleRequest]:
    """Yield an example request for each OpenAPI operation. Fail if a field or required parameter is undocumented."""
    for path, method, operation in operations(document):
        values: dict[str, dict[str, str]] = {"path": {}, "query": {}, "header": {}}
        for parameter in operation.get("parameters", ()):
            if parameter["required"] or "example" in parameter:
                assert {"example", "description"} <= parameter.keys(), (
                    f"{path}: {parameter['name']} is undocumented"
                )
                values[parameter["in"]][parameter["name"]] = parameter["example"]
        body = None
        if "requestBody" in operation:
            schema = operation["requestBody"]["content"]["application/json"]["schema"]
            body = _example(schema, document["components"]["schemas"], path)
        yield OpenApiExampleRequest(
            operation["operationId"],
            method,
            path,
            values["path"],
            values["query"],
            values["header"],
            body,
        )


def _example(schema: Mapping[str, Any], models: Mapping[str, Any], where: str) -> Any:
    if "examples" in schema:
        return schema["examples"][0]
    if "items" in schema:
        return [_example(schema["items"], models, where)]
    if "$ref" in schema:
        model = schema["$ref"].rpartition("/")[2]
        fields = models[model]["properties"]
        assert [name for name, field in fields.items() if "description" not in field] == [], (
            f"undescribed in {model}"
        )
        return {name: _example(field, models, f"{model}.{name}") for name, field in fields.items()}
    assert "default" in schema, f"{where} has no example"
    return schema["default"]
