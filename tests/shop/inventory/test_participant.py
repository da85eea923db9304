"""The participant contract for the deduction of stock: duplicates, early compensations and crashes."""

from dockyard.testing import ParticipantContract, RunningSystem
from shop.actions import DEDUCT_STOCK
from shop.inventory.v1.inventory_pb2 import DeductStock
from shop.kernel.v1.kernel_pb2 import Line
from tests.shop.support.clients import Staff


class TestDeductStock(ParticipantContract[DeductStock]):
    action = DEDUCT_STOCK

    def make_request(self, system: RunningSystem) -> DeductStock:
        return DeductStock(lines=[Line(sku=Staff(system).add_product(), quantity=2)])

    def observe(self, system: RunningSystem, request: DeductStock) -> object:
        return Staff(system).get_product(request.lines[0].sku)
