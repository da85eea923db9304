"""Tests that every string field of the REST APIs documents its length and pattern, and rejects hostile input."""

from collections.abc import Iterator, Mapping
from typing import Any

import pytest

from dockyard_cli.local.platform import LocalPlatform
from tests.framework.with_shop.end_to_end.openapi_examples import operations
from tests.support.platform_client import PlatformClient, full_access_headers

pytestmark = pytest.mark.xdist_group("shared-platform")

SERVICES = ("order", "payment", "inventory", "shipping", "cart")
# These have their own parsers: positions, timestamps or versions, and the headers of RFC 7240 and RFC 9110.
EXEMPT_PARAMETERS = {"Dockyard-After", "as_of", "Prefer", "prefer", "Accept", "accept"}
HOSTILE_STRINGS = ("a%00b", "%1b%5B31m", "%ff", "%0a", "x" * 300)


def string_fields(
    document: Mapping[str, Any], schema: Mapping[str, Any], name: str
) -> Iterator[tuple[str, Mapping[str, Any]]]:
    """Yield the field name and schema of every string in a JSON schema, recursively."""
    if "$ref" in schema:
        schema = document["components"]["schemas"][schema["$ref"].rpartition("/")[2]]
    for choice in schema.get("anyOf", ()):
        yield from string_fields(document, choice, name)
    if schema.get("type") == "string":
        yield name, schema
    if "items" in schema:
        yield from string_fields(document, schema["items"], name)
    for property_name, property_schema in schema.get("properties", {}).items():
        yield from string_fields(document, property_schema, property_name)


@pytest.fixture(params=["urls", "admin_urls"])
def urls(request: pytest.FixtureRequest, platform: LocalPlatform) -> Mapping[str, str]:
    """Return the base URL of each service, once for the public API and once for the admin API."""
    by_service: Mapping[str, str] = getattr(platform, request.param)
    return by_service


@pytest.mark.parametrize("service", SERVICES)
def test_every_string_field_documents_its_length_and_pattern(
    service: str, shop: PlatformClient, urls: Mapping[str, str]
) -> None:
    document = shop.client.get(f"{urls[service]}/openapi.json").json()
    checked = 0
    for path, method, operation in operations(document):
        inputs = [
            (parameter["name"], parameter["schema"])
            for parameter in operation.get("parameters", ())
        ]
        if "requestBody" in operation:
            inputs.append(
                ("body", operation["requestBody"]["content"]["application/json"]["schema"])
            )
        for name, schema in (
            string_field
            for parameter in inputs
            for string_field in string_fields(document, parameter[1], parameter[0])
        ):
            if name in EXEMPT_PARAMETERS:
                continue
            is_bounded = "enum" in schema or {"maxLength", "pattern"} <= schema.keys()
            assert is_bounded, f"{method} {path}: {name}"
            checked += 1
    assert checked > 5


@pytest.mark.parametrize("service", SERVICES)
def test_hostile_strings_in_a_url_give_a_client_error(
    service: str, shop: PlatformClient, urls: Mapping[str, str]
) -> None:
    document = shop.client.get(f"{urls[service]}/openapi.json").json()
    headers = {**full_access_headers(shop.platform, service), "Idempotency-Key": "k"}
    for path, method, operation in operations(document):
        for parameter in operation.get("parameters", ()):
            if parameter["in"] == "header" or parameter["schema"].get("type") != "string":
                continue
            for text in HOSTILE_STRINGS:
                target = (
                    path.replace(f"{{{parameter['name']}}}", text)
                    if parameter["in"] == "path"
                    else f"{path}?{parameter['name']}={text}"
                )
                response = shop.client.request(
                    method, urls[service] + target, headers=headers, json={}
                )
                assert 400 <= response.status_code < 500, f"{method} {target}: {response.text}"
                assert response.status_code not in {401, 403}, (
                    "the request did not reach validation"
                )
                assert response.headers["content-type"] == "application/problem+json"
