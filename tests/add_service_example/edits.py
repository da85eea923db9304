"""Edits to existing files that add the example loyalty service to the checkout, between payment and shipping."""

from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True, slots=True)
class SourceEdit:
    """A replacement of the text `old` with `new` in the file at `path`. `old` must occur exactly once."""

    path: str
    old: str
    new: str

    def apply(self, root: Path) -> None:
        """Apply the edit to the repository at `root`. Raise `AssertionError` if `old` does not match once."""
        file = root / self.path
        text = file.read_text(encoding="utf-8")
        count = text.count(self.old)
        assert count == 1, f"{self.old!r} occurs {count} times in {self.path}, not once; update the edit"
        file.write_text(text.replace(self.old, self.new), encoding="utf-8")


def insert_after(path: str, line: str, new: str) -> SourceEdit:
    return SourceEdit(path, line, line + new)


SAGA, PARTICIPANTS = "services/order/saga.py", "services/order/adapters/participant_contracts.py"
ORDER_RULES, PAYMENT_RULES = "services/order/choreography.py", "services/payment/choreography.py"
AUDIT_RECORDS, AUDIT_READER = "services/shop/audit/records.py", "services/shop/audit/snapshot_reader.py"
AUDIT_ORDERS, AUDIT_RULES = "services/shop/audit/order_checks.py", "services/shop/audit/rules.py"
G3_RULE_LINE = "    check_g3_points,\n"
G4_RULE_LINES = "    check_g4_failed_orders_compensated,\n    check_g4_holds_released,\n"

EDITS = (
    # The service and its ports.
    insert_after(
        "libs/dockyard/topology.py",
        '    _participant("payment", 2, {"psp_url": ("psp", False)}, card_key_setting="card_private_keys"),\n',
        '    _participant("loyalty", 5),\n',
    ),
    # The modes with a coordinator: orchestrated saga, TCC and two-phase commit.
    insert_after(
        SAGA,
        "class BookShipment(msgspec.Struct, frozen=True):\n    address: Address\n",
        "\n\nclass AwardPoints(msgspec.Struct, frozen=True):\n    customer_id: str\n    amount: Money\n",
    ),
    SourceEdit(
        SAGA,
        "BOOK_SHIPMENT = RemoteAction(\n",
        """AWARD_POINTS = RemoteAction(
    "award-points",
    "points",
    "loyalty",
    lambda checkout: AwardPoints(checkout.customer_id, checkout.amount),
    _get_order_id,
)
BOOK_SHIPMENT = RemoteAction(
""",
    ),
    SourceEdit(
        SAGA,
        "REMOTE_ACTIONS = (DEDUCT_STOCK, CHARGE, BOOK_SHIPMENT)\n",
        "REMOTE_ACTIONS = (DEDUCT_STOCK, CHARGE, AWARD_POINTS, BOOK_SHIPMENT)\n",
    ),
    SourceEdit(
        SAGA,
        '        Step("refund", do=CHARGE.undo()',
        '        Step("revoke-points", do=AWARD_POINTS.undo(), kind=StepKind.RETRIABLE, retry=LONG_RETRY),\n'
        '        Step("refund", do=CHARGE.undo()',
    ),
    insert_after(
        PARTICIPANTS,
        "from shop.kernel.v1 import kernel_pb2\n",
        "from shop.loyalty.v1 import loyalty_pb2, loyalty_pb2_grpc\n",
    ),
    SourceEdit(PARTICIPANTS, "import BookShipment, ChargeCard", "import AwardPoints, BookShipment, ChargeCard"),
    SourceEdit(
        PARTICIPANTS,
        "CONTRACTS: Mapping[str, ParticipantGrpcTypes] = {\n",
        """def _encode_award_points(body: AwardPoints) -> Mapping[str, Any]:
    amount = kernel_pb2.Money(minor_units=body.amount.minor_units, currency=body.amount.currency)
    return {"award": loyalty_pb2.AwardPoints(customer_id=body.customer_id, amount=amount)}


CONTRACTS: Mapping[str, ParticipantGrpcTypes] = {
    "loyalty": ParticipantGrpcTypes(
        loyalty_pb2_grpc.LoyaltyServiceStub,
        loyalty_pb2.ExecuteBatchRequest,
        loyalty_pb2.ExecuteRequest,
        loyalty_pb2.Command,
        loyalty_pb2.GetTrailRequest,
        {
            Operation.DO: _encode_award_points,
            Operation.CONFIRM: lambda _: {"confirm": loyalty_pb2.ConfirmAward()},
            Operation.UNDO: lambda _: {"revoke": loyalty_pb2.RevokePoints()},
        },
    ),
""",
    ),
    insert_after(
        "services/order/config.py",
        '            "payment": self.payment_address,\n',
        '            "loyalty": self.loyalty_address,\n',
    ),
    SourceEdit(
        "services/order/config.py",
        "    shipping_address: str",
        '    loyalty_address: str = Field(description="`host:port` of the loyalty service\'s gRPC API.")\n'
        "    shipping_address: str",
    ),
    # Choreography: payment and shipping consume the loyalty events instead of each other's.
    SourceEdit(
        "proto/shop/events/v1/events.proto",
        "message ShipmentBooked {\n",
        """message PointsAwarded {
  Checkout checkout = 1;
  google.protobuf.Timestamp at = 2;
}
message PointsRejected {
  string order_id = 1;
  string code = 2;
  string message = 3;
  google.protobuf.Timestamp at = 4;
}
message PointsRevoked {
  string order_id = 1;
  string code = 2;
  string message = 3;
  google.protobuf.Timestamp at = 4;
}
message ShipmentBooked {
""",
    ),
    SourceEdit(
        ORDER_RULES, '"PaymentCharged", "ShipmentBooked")', '"PaymentCharged", "PointsAwarded", "ShipmentBooked")'
    ),
    insert_after(ORDER_RULES, '    "ShipmentCancelled",\n', '    "PointsRejected",\n    "PointsRevoked",\n'),
    SourceEdit(PAYMENT_RULES, 'on="ShipmentRejected"', 'on="PointsRejected"'),
    SourceEdit(PAYMENT_RULES, 'on="ShipmentCancelled"', 'on="PointsRevoked"'),
    SourceEdit("services/shipping/choreography.py", 'on="PaymentCharged"', 'on="PointsAwarded"'),
    # The audit.
    SourceEdit(
        AUDIT_RECORDS,
        "@dataclass(frozen=True, slots=True)\nclass AuditRecords:\n",
        '''@dataclass(frozen=True, slots=True)
class AwardRecord:
    """Loyalty points of one transaction. `status` is "held", "awarded" or "revoked"."""

    transaction_id: str
    status: str


@dataclass(frozen=True, slots=True)
class AuditRecords:
''',
    ),
    insert_after(
        AUDIT_RECORDS,
        "    forced_actions: Sequence[ForcedAdminActionRecord] = field(default_factory=tuple)\n",
        "    awards: Sequence[AwardRecord] = field(default_factory=tuple)\n",
    ),
    insert_after(AUDIT_READER, "from shop.audit.records import (\n    AuditRecords,\n", "    AwardRecord,\n"),
    insert_after(
        AUDIT_READER,
        '    TableQuery("shipping", "shipments", ShipmentRecord, SHIPMENTS_SQL, "transaction_id"),\n',
        '    TableQuery("loyalty", "awards", AwardRecord, "SELECT transaction_id, status FROM awards", '
        '"transaction_id"),\n',
    ),
    SourceEdit(
        AUDIT_ORDERS,
        "def check_g4_failed_orders_compensated(",
        '''def check_g3_points(records: AuditRecords, index: TransactionIndex) -> Iterator[GuaranteeViolation]:
    """Check that confirmed orders have their loyalty points, and that rejected and cancelled orders have none."""
    awards = {award.transaction_id: award.status for award in records.awards}
    for order in records.orders:
        status = awards.get(order.order_id, "missing")
        message = f"{order.status}, but its points are {status}"
        if order.status in SUCCESSFUL_ORDER_STATUSES and status != "awarded":
            yield GuaranteeViolation("G3", "points-not-awarded", (order.order_id,), message)
        if order.status in FAILED_ORDER_STATUSES and status in {"held", "awarded"}:
            yield GuaranteeViolation("G4", "points-not-revoked", (order.order_id,), message)


def check_g4_failed_orders_compensated(''',
    ),
    # The new rule is added twice: to the imports, and to the list of rules.
    *(
        SourceEdit(AUDIT_RULES, G4_RULE_LINES + next_line, G3_RULE_LINE + G4_RULE_LINES + next_line)
        for next_line in ("    check_g4_no_orphan_effects,\n", "    check_g4_prepared_transactions_resolved,\n")
    ),
)
