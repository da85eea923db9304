"""Systems of different shapes for the tests of the service graph. Each maps a service to the services that it calls."""

from collections.abc import Mapping

Calls = Mapping[str, str]

# These can be drawn without a crossing.
SHAPES: Mapping[str, Calls] = {
    "one-service": {"api": ""},
    "no-calls": {f"worker{number}": "" for number in range(9)},
    "two-way": {"order": "payment", "payment": "psp", "psp": "payment"},
    "ring": {"d": "a", "a": "b", "b": "c", "c": "d"},
    "shortcuts": {"a": "b c d", "b": "c", "c": "d", "d": ""},
    "shared-callees": {
        "book": "hotels flights",
        "cancel": "hotels flights",
        "hotels": "",
        "flights": "",
    },
    "declared-crosswise": {"a": "z", "b": "x y", "c": "z y", "x": "", "y": "", "z": ""},
    "islands": {"a": "b", "b": "", "notifications": "d", "d": "", "customer_reports": ""},
    "many-callers": {f"caller{number}": "accounts" for number in range(8)} | {"accounts": ""},
    "large": {
        "web": "gateway",
        "mobile": "gateway",
        "gateway": "search orders users",
        "search": "index",
        "orders": "stock billing delivery users",
        "billing": "bank tax",
        "bank": "billing",
        "delivery": "maps",
        "users": "mail",
        **dict.fromkeys(("index", "stock", "tax", "maps", "mail", "reports"), ""),
    },
}
# Three services that call the same three cannot be drawn without a crossing.
DENSE: Calls = {"a": "x y z", "b": "x y z", "c": "x y z", "x": "", "y": "", "z": ""}
