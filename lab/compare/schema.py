"""The JSON Schema of `dockyard compare --json`, generated from the result types and stored in `schema.json`."""

import inspect

import msgspec

from lab.compare.result import ComparisonResult


def encode_schema() -> bytes:
    """Return the JSON Schema (draft 2020-12) of the output of `dockyard compare --json`, as reproducible bytes."""
    schema = {"$schema": "https://json-schema.org/draft/2020-12/schema", **msgspec.json.schema(ComparisonResult)}
    # The descriptions are docstrings, which keep their indentation before Python 3.13.
    for definition in schema["$defs"].values():
        if "description" in definition:
            definition["description"] = inspect.cleandoc(definition["description"])
    return msgspec.json.format(msgspec.json.encode(schema), indent=2) + b"\n"
