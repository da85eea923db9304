"""A client of Jaeger's query API, version 3, which returns spans in the JSON form of OTLP."""

import json
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

import httpx

from dockyard.clock import SystemClock

# Returns the body of the response to a GET request for a URL, also if its status is an error.
Fetch = Callable[[str], str]
SEARCH_PERIOD = timedelta(hours=1)


@dataclass(frozen=True, slots=True)
class JaegerSpan:
    trace_id: str
    span_id: str
    parent_id: str
    service: str
    name: str
    attributes: Mapping[str, Any]


def fetch_text(url: str) -> str:
    return httpx.get(url, timeout=60, trust_env=False).text


def get_trace(jaeger: str, trace_id: str) -> list[JaegerSpan]:
    """Return the spans of a trace, or an empty list if the Jaeger at this URL does not have it."""
    return list(_read_spans(fetch_text(f"{jaeger}/api/v3/traces/{trace_id}")))


def find_traces(
    jaeger: str, service: str, *, max_traces: int = 200, fetch: Fetch = fetch_text
) -> list[list[JaegerSpan]]:
    """Return the spans of each of the newest traces of the last hour that have a span from `service`."""
    now = SystemClock().now()
    # Jaeger 2.12 knows only these names in snake case, and cannot search by attribute.
    query = {
        "query.service_name": service,
        "query.start_time_min": (now - SEARCH_PERIOD).isoformat(),
        "query.start_time_max": (now + SEARCH_PERIOD).isoformat(),
        "query.num_traces": max_traces,
    }
    url = httpx.URL(f"{jaeger}/api/v3/traces", params=query)

    traces = defaultdict(list)
    for span in _read_spans(fetch(str(url))):
        traces[span.trace_id].append(span)
    return list(traces.values())


def _read_spans(body: str) -> Iterator[JaegerSpan]:
    response = json.loads(body)
    if "error" in response:
        assert response["error"]["httpCode"] == httpx.codes.NOT_FOUND, body
        return

    for group in response["result"]["resourceSpans"]:
        service = _read_attributes(group["resource"])["service.name"]
        for scope in group["scopeSpans"]:
            for span in scope["spans"]:
                yield JaegerSpan(
                    trace_id=span["traceId"],
                    span_id=span["spanId"],
                    parent_id=span.get("parentSpanId", ""),
                    service=service,
                    name=span["name"],
                    attributes=_read_attributes(span),
                )


def _read_attributes(owner: Mapping[str, Any]) -> dict[str, Any]:
    # Each value is wrapped in an object whose only key names its type, such as `stringValue`.
    return {
        item["key"]: next(iter(item["value"].values()), None)
        for item in owner.get("attributes", ())
    }
