"""The allowed callers of each of the shop's routes and gRPC methods, independent of the services' declarations."""

from collections.abc import Mapping
from dataclasses import dataclass

from shop.service_names import PARTICIPANTS


@dataclass(frozen=True)
class Rule:
    """The callers that are allowed.

    Attributes:
        kind: "anyone", "user" (with `scope`, if it is set), "owner" (or a user with `scope`), "api key", "service",
            "link" (the path is the credential) or "signature" (of a webhook).
        scope: The scope of the users.
        services: The services that are allowed on the internal port.
    """

    kind: str
    scope: str = ""
    services: tuple[str, ...] = ()


def _allow(rule: Rule, *operations: str) -> dict[str, Rule]:
    return dict.fromkeys(operations, rule)


def _methods(service: str, names: str) -> list[str]:
    return [f"{service}/{name}" for name in names.split()]


ANYONE, OPERATOR, READER = Rule("anyone"), Rule("user", "operator"), Rule("user", "operator:read")
NO_SERVICE, FROM_ORDER = Rule("service"), Rule("service", services=("order",))

_HEALTH = _allow(ANYONE, "GET /healthz", "GET /readyz")
_OPEN_TOOLS = _allow(
    ANYONE,
    *_methods("grpc.health.v1.Health", "Check List"),
    *(
        f"grpc.reflection.{version}.ServerReflection/ServerReflectionInfo"
        for version in ("v1", "v1alpha")
    ),
)
_WATCH = "grpc.health.v1.Health/Watch"
_GRPC_TOOLS = {**_OPEN_TOOLS, _WATCH: Rule("user")}
_ADMIN = {
    **_HEALTH,
    "GET /metrics": ANYONE,
    **_allow(READER, "GET /v1/messages", "GET /v1/messages/actions", "GET /v1/timers"),
    "GET /v1/messages/{message_id}/progress": READER,
    "POST /v1/messages/{message_id}/dry-run": OPERATOR,
    **_allow(
        OPERATOR, "POST /v1/messages/{message_id}/retry", "POST /v1/messages/{message_id}/skip"
    ),
    **_allow(
        OPERATOR,
        "POST /v1/messages/{message_id}/took-effect",
        "POST /v1/messages/{message_id}/no-effect",
    ),
}
_PARTICIPANT = {**_HEALTH, "GET /v1/transactions/{transaction_id}/trail": READER}
_PARTICIPANT_INTERNAL = {
    **_OPEN_TOOLS,
    _WATCH: FROM_ORDER,
    **_allow(
        FROM_ORDER, *_methods("dockyard.v1.ParticipantService", "Execute ExecuteBatch GetTrail")
    ),
}

_OWN_ORDER, _OWN_ACCOUNT = Rule("owner", "staff:orders"), Rule("owner", "staff:payments")
_CATALOGUE, _PAYMENTS = Rule("user", "staff:catalogue"), Rule("user", "staff:payments")
_CARRIERS, _DISPATCH = Rule("user", "staff:carriers"), Rule("user", "staff:dispatch")
_CUSTOMERS, _OWN_ERASURE = Rule("user", "staff:customers"), Rule("owner", "staff:customers")
_REPORTS = Rule("user", "staff:reports")
_ORDERS = "shop.order.v1.OrderService"
_INVENTORY, _PAYMENT = "shop.inventory.v1.InventoryService", "shop.payment.v1.PaymentService"
_SHIPPING = "shop.shipping.v1.ShippingService"
_STOCK_METHODS = _methods(
    _INVENTORY, "CreateProducts GetProduct ListProducts ReceiveStock DeductStock Restock"
)

# The rules by service, listener and operation.
RULES: Mapping[tuple[str, str], Mapping[str, Rule]] = {
    # What a participant serves when it has just been generated. The entries below replace these.
    **{
        (name, "HTTP"): {**_PARTICIPANT, "GET /v1/items/{item}": Rule("user", f"staff:{name}")}
        for name in PARTICIPANTS
    },
    **{(name, "gRPC"): _GRPC_TOOLS for name in PARTICIPANTS},
    **{(name, "internal gRPC"): _PARTICIPANT_INTERNAL for name in PARTICIPANTS},
    ("order", "HTTP"): {
        **_PARTICIPANT,
        **_allow(ANYONE, "GET /v1/products", "GET /v1/products/{sku}"),
        **_allow(Rule("user"), "POST /v1/orders", "GET /v1/orders"),
        **_allow(
            _OWN_ORDER,
            *(f"GET /v1/orders/{{order_id}}{part}" for part in ("", "/history", "/timeline")),
        ),
        "GET /v1/orders/{order_id}/events": _OWN_ORDER,
        "POST /v1/orders/{order_id}/cancel": _OWN_ORDER,
        "DELETE /v1/customers/me": Rule("user"),
        "POST /v1/erasures": _CUSTOMERS,
        "GET /v1/erasures/{erasure_id}": _OWN_ERASURE,
    },
    ("order", "gRPC"): {
        **_GRPC_TOOLS,
        **_allow(ANYONE, *_methods("shop.order.v1.ProductService", "GetProduct ListProducts")),
        **_allow(Rule("user"), *_methods(_ORDERS, "PlaceOrder ListOrders")),
        **_allow(
            _OWN_ORDER,
            *_methods(_ORDERS, "GetOrder GetOrderHistory GetOrderTimeline WatchOrder CancelOrder"),
        ),
        "shop.order.v1.ErasureService/EraseMe": Rule("user"),
        "shop.order.v1.ErasureService/EraseCustomer": _CUSTOMERS,
        "shop.order.v1.ErasureService/GetErasure": _OWN_ERASURE,
    },
    ("order", "admin HTTP"): {
        **_ADMIN,
        **_allow(
            READER, "GET /v1/projections", "GET /v1/transactions", "GET /v1/transactions/actions"
        ),
        **_allow(
            READER,
            "GET /v1/transactions/{transaction_id}",
            "GET /v1/transactions/{transaction_id}/timeline",
        ),
        **_allow(READER, "GET /v1/transactions/latest", "GET /v1/transactions/versions"),
        **_allow(READER, "GET /v1/transactions/counts"),
        "POST /v1/projections/{name}/rebuild": OPERATOR,
        "GET /v1/aggregates/{aggregate_id}": Rule("user", "operator:events"),
        **{
            f"POST /v1/transactions/{{transaction_id}}/{act}": OPERATOR
            for act in ("retry", "skip", "compensate", "close", "signal", "dry-run")
        },
    },
    ("order", "internal gRPC"): {
        **_OPEN_TOOLS,
        _WATCH: Rule("service", services=PARTICIPANTS),
        **_allow(
            NO_SERVICE, *_methods("dockyard.v1.ParticipantService", "Execute ExecuteBatch GetTrail")
        ),
        "dockyard.v1.HistoryService/Read": Rule("service", services=("reports",)),
        **_allow(
            Rule("service", services=PARTICIPANTS),
            *_methods("dockyard.v1.CoordinatorService", "Resolve ListEnded ListRetained Wake"),
        ),
    },
    # A cart's id is looked up among the caller's own carts, so there is no way to name another customer's.
    ("cart", "HTTP"): {
        **_HEALTH,
        **_allow(Rule("user"), "GET /v1/carts/{cart_id}", "POST /v1/carts/{cart_id}/edits"),
        "POST /v1/carts/{cart_id}/checkout": Rule("user"),
        **_allow(Rule("user"), "GET /v1/current-cart", "PUT /v1/current-cart/items/{sku}"),
    },
    ("cart", "gRPC"): {
        **_GRPC_TOOLS,
        **_allow(
            Rule("user"), *_methods("shop.cart.v1.CartService", "GetCart EditCart CheckoutCart")
        ),
        **_allow(Rule("user"), *_methods("shop.cart.v1.CartService", "GetCurrentCart SetItem")),
    },
    ("cart", "admin HTTP"): _ADMIN,
    ("cart", "internal gRPC"): {**_OPEN_TOOLS, _WATCH: NO_SERVICE},
    ("reports", "HTTP"): {
        **_HEALTH,
        **_allow(_REPORTS, "GET /v1/reports/daily-sales", "GET /v1/reports/best-sellers"),
    },
    ("reports", "gRPC"): {
        **_GRPC_TOOLS,
        **_allow(
            _REPORTS, *_methods("shop.reports.v1.ReportsService", "ListDailySales ListBestSellers")
        ),
    },
    ("reports", "admin HTTP"): {
        **_ADMIN,
        "GET /v1/projections": READER,
        "POST /v1/projections/{name}/rebuild": OPERATOR,
    },
    ("reports", "internal gRPC"): {**_OPEN_TOOLS, _WATCH: NO_SERVICE},
    # Its pages take a cookie instead of a header. tests/shop/storefront checks their access.
    ("storefront", "HTTP"): _HEALTH,
    ("storefront", "admin HTTP"): _ADMIN,
    ("inventory", "HTTP"): {
        **_PARTICIPANT,
        **_allow(_CATALOGUE, "GET /v1/products", "GET /v1/products/{sku}", "POST /v1/products"),
        **_allow(_CATALOGUE, "POST /v1/products/{sku}/receipts", "POST /v1/deductions"),
        "POST /v1/deductions/{transaction_id}/restock": _CATALOGUE,
    },
    ("inventory", "gRPC"): {**_GRPC_TOOLS, **_allow(_CATALOGUE, *_STOCK_METHODS)},
    ("inventory", "internal gRPC"): {
        **_PARTICIPANT_INTERNAL,
        **_allow(NO_SERVICE, *_STOCK_METHODS),
        f"{_INVENTORY}/ListProducts": FROM_ORDER,
    },
    ("payment", "HTTP"): {
        **_PARTICIPANT,
        **_allow(
            _OWN_ACCOUNT, "GET /v1/accounts/{account_id}", "GET /v1/accounts/{account_id}/postings"
        ),
        **_allow(
            _PAYMENTS, "POST /v1/accounts", "POST /v1/payments", "GET /v1/payments/{payment_id}"
        ),
        "POST /v1/transactions/{transaction_id}/refund": _PAYMENTS,
        "POST /v1/webhooks/psp": Rule("signature"),
    },
    ("payment", "gRPC"): {
        **_GRPC_TOOLS,
        **_allow(_OWN_ACCOUNT, *_methods(_PAYMENT, "GetAccount ListPostings")),
        **_allow(_PAYMENTS, *_methods(_PAYMENT, "OpenAccount GetPayment Charge Refund")),
    },
    ("shipping", "HTTP"): {
        **_PARTICIPANT,
        **_allow(_CARRIERS, "GET /v1/carriers", "POST /v1/carriers"),
        **_allow(_DISPATCH, "POST /v1/shipments", "GET /v1/shipments/{shipment_id}"),
        **_allow(
            _DISPATCH,
            "POST /v1/shipments/{shipment_id}/dispatch",
            "POST /v1/bookings/{transaction_id}/cancel",
        ),
        "GET /v1/transactions/{transaction_id}/shipment": _DISPATCH,
        "GET /v1/waiting-shipments": _DISPATCH,
    },
    ("shipping", "gRPC"): {
        **_GRPC_TOOLS,
        **_allow(_CARRIERS, *_methods(_SHIPPING, "CreateCarrier ListCarriers")),
        **_allow(
            _DISPATCH,
            *_methods(_SHIPPING, "GetShipment BookShipment CancelBooking DispatchShipment"),
            *_methods(_SHIPPING, "ListWaitingShipments"),
        ),
    },
    ("psp", "HTTP"): {
        **_HEALTH,
        **_allow(
            Rule("api key"),
            "GET /v1/charges",
            "GET /v1/charges/{charge_id}",
            "POST /v1/charges",
            "POST /v1/voids",
        ),
        **_allow(Rule("link"), "GET /3ds/{token}", "POST /3ds/{token}/{decision}"),
        **{
            f"POST /v1/charges/{{charge_id}}/{act}": Rule("api key")
            for act in ("refunds", "captures", "voids")
        },
    },
    ("psp", "admin HTTP"): {**_ADMIN, **_allow(OPERATOR, "PUT /v1/fault", "DELETE /v1/fault")},
    **{(name, "admin HTTP"): _ADMIN for name in PARTICIPANTS},
}
