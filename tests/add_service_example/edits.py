"""What a fifth step changes in files that exist: loyalty, which awards points between payment and shipping."""

from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True, slots=True)
class SourceEdit:
    """In the file at `path` what stands there exactly once, `old`, becomes `new`."""

    path: str
    old: str
    new: str

    def apply(self, root: Path) -> None:
        """Raises AssertionError when the code has changed since: then write the edit anew."""
        file = root / self.path
        text = file.read_text(encoding="utf-8")
        assert text.count(self.old) == 1, f"{self.old!r} stands {text.count(self.old)} times in {self.path}"
        file.write_text(text.replace(self.old, self.new), encoding="utf-8")


def insert_after(path: str, line: str, new: str) -> SourceEdit:
    return SourceEdit(path, line, line + new)


SAGA, PARTICIPANTS = "services/order/saga.py", "services/order/adapters/participant_contracts.py"
ORDER_RULES, PAYMENT_RULES = "services/order/choreography.py", "services/payment/choreography.py"
AUDIT_RECORDS, AUDIT_READ = "dockyard/audit/records.py", "dockyard/audit/snapshot_reader.py"
AUDIT_ORDERS, AUDIT_RULES = "dockyard/audit/order_checks.py", "dockyard/audit/rules.py"
G3_RULE_LINE = "    g3_confirmed_orders_are_paid_taken_and_shipped,\n"

EDITS = (
    # Who is there.
    insert_after(
        "libs/topology.py",
        '    _participant("payment", 2, {"psp_url": ("psp", False)}, card_key="card_private_keys"),\n',
        '    _participant("loyalty", 5),\n',
    ),
    # The coordinated styles.
    insert_after(
        SAGA,
        "class BookShipment(msgspec.Struct, frozen=True):\n    address: Address\n",
        "\n\nclass AwardPoints(msgspec.Struct, frozen=True):\n    customer_id: str\n    amount: Money\n",
    ),
    SourceEdit(
        SAGA,
        "EFFECTS = (DEDUCT_STOCK, CHARGE, BOOK_SHIPMENT)\n",
        "EFFECTS = (DEDUCT_STOCK, CHARGE, AWARD_POINTS, BOOK_SHIPMENT)\n",
    ),
    SourceEdit(
        SAGA,
        "# In this order they are had one after another:",
        """AWARD_POINTS = Effect(
    "award-points",
    "points",
    "loyalty",
    lambda checkout: AwardPoints(checkout.customer_id, checkout.amount),
    _order_id,
)
# In this order they are had one after another:""",
    ),
    SourceEdit(
        SAGA,
        '        Step("refund", do=CHARGE.undo()',
        '        Step("take-back-points", do=AWARD_POINTS.undo(), kind=Kind.RETRIABLE, retry=PATIENT),\n'
        '        Step("refund", do=CHARGE.undo()',
    ),
    insert_after(
        PARTICIPANTS,
        "from dockyard_contracts.kernel.v1 import kernel_pb2\n",
        "from dockyard_contracts.loyalty.v1 import loyalty_pb2, loyalty_pb2_grpc\n",
    ),
    SourceEdit(PARTICIPANTS, "import BookShipment, ChargeCard", "import AwardPoints, BookShipment, ChargeCard"),
    SourceEdit(
        PARTICIPANTS,
        "CONTRACTS: Mapping[str, Contract] = {\n",
        """def _award_points(body: AwardPoints) -> Mapping[str, Any]:
    amount = kernel_pb2.Money(minor_units=body.amount.minor_units, currency=body.amount.currency)
    return {"award": loyalty_pb2.AwardPoints(customer_id=body.customer_id, amount=amount)}


CONTRACTS: Mapping[str, Contract] = {
    "loyalty": Contract(
        loyalty_pb2_grpc.LoyaltyServiceStub,
        loyalty_pb2.ExecuteBatchRequest,
        loyalty_pb2.ExecuteRequest,
        loyalty_pb2.Command,
        loyalty_pb2.GetTrailRequest,
        {
            Operation.DO: _award_points,
            Operation.CONFIRM: lambda _: {"confirm": loyalty_pb2.ConfirmAward()},
            Operation.UNDO: lambda _: {"take_back": loyalty_pb2.TakeBackPoints()},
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
    # The choreographed style: the neighbours in its chain listen to the new step instead of to each other.
    SourceEdit(
        "proto/dockyard/events/v1/events.proto",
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
message PointsTakenBack {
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
    insert_after(ORDER_RULES, '    "ShipmentCancelled",\n', '    "PointsRejected",\n    "PointsTakenBack",\n'),
    SourceEdit(PAYMENT_RULES, 'on="ShipmentRejected"', 'on="PointsRejected"'),
    SourceEdit(PAYMENT_RULES, 'on="ShipmentCancelled"', 'on="PointsTakenBack"'),
    SourceEdit("services/shipping/choreography.py", 'on="PaymentCharged"', 'on="PointsAwarded"'),
    # What the audit holds it to.
    SourceEdit(
        AUDIT_RECORDS,
        "@dataclass(frozen=True, slots=True)\nclass Records:\n",
        '''@dataclass(frozen=True, slots=True)
class AwardRecord:
    """`status` is held, awarded or taken-back."""

    transaction_id: str
    status: str


@dataclass(frozen=True, slots=True)
class Records:
''',
    ),
    insert_after(
        AUDIT_RECORDS,
        "    forced: Sequence[ForcedRecord] = field(default_factory=tuple)\n",
        "    awards: Sequence[AwardRecord] = field(default_factory=tuple)\n",
    ),
    SourceEdit(
        AUDIT_READ, "from dockyard.audit.records import (\n", "from dockyard.audit.records import (\n    AwardRecord,\n"
    ),
    insert_after(
        AUDIT_READ,
        '    Table("shipping", "shipments", ShipmentRecord, SHIPMENTS, "transaction_id"),\n',
        '    Table("loyalty", "awards", AwardRecord, "SELECT transaction_id, status FROM awards", "transaction_id"),\n',
    ),
    SourceEdit(
        AUDIT_ORDERS,
        "def g4_failed_orders_keep_nothing(records: Records, evidence: Evidence) -> Iterator[Violation]:\n",
        '''def g3_orders_have_their_points(records: Records, evidence: Evidence) -> Iterator[Violation]:
    """Who has an order has its points, and nobody else."""
    awards = {award.transaction_id: award.status for award in records.awards}
    for order in records.orders:
        status = awards.get(order.order_id, "none")
        if order.status in KEPT and status != "awarded":
            yield Violation("G3", "no-points", (order.order_id,), f"{order.status}, and its points are {status}")
        if order.status in ENDED_EMPTY and status in {"held", "awarded"}:
            yield Violation("G4", "points-kept", (order.order_id,), f"{order.status}, and its points are {status}")


def g4_failed_orders_keep_nothing(records: Records, evidence: Evidence) -> Iterator[Violation]:
''',
    ),
    # In the import, and in the list.
    *(
        SourceEdit(
            AUDIT_RULES, f"{G3_RULE_LINE}{next_line}", f"{G3_RULE_LINE}    g3_orders_have_their_points,\n{next_line}"
        )
        for next_line in ("    g4_effects_belong_to_orders,\n", "    g4_failed_orders_keep_nothing,\n")
    ),
)
