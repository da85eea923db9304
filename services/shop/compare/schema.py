"""The JSON Schema of `dockyard compare --json`, generated from the result types and stored in `schema.json`."""

import msgspec

from shop.compare.result import ComparisonResult


def encode_schema() -> bytes:
    """Return the JSON Schema (draft 2020-12) of the output of `dockyard compare --json`, as reproducible bytes."""
    schema = {"$schema": "https://json-schema.org/draft/2020-12/schema"} | msgspec.json.schema(ComparisonResult)
    return msgspec.json.format(msgspec.json.encode(schema), indent=2) + b"\n"
