"""The participant contract for the charge: duplicates, early compensations and crashes."""

from dockyard.testing import ParticipantContract, RunningSystem
from shop.actions import CHARGE
from shop.kernel.v1.kernel_pb2 import Money
from shop.payment.v1.payment_pb2 import ChargeCard
from tests.shop.support.clients import Staff


class TestCharge(ParticipantContract[ChargeCard]):
    action = CHARGE

    def make_request(self, system: RunningSystem) -> ChargeCard:
        amount = Money(minor_units=4900, currency="EUR")
        return ChargeCard(account_id=system.new_id("customer"), amount=amount, card="tok_ok")

    def observe(self, system: RunningSystem, request: ChargeCard) -> object:
        return Staff(system).get_charged_minor(request.account_id)
