"""Tests of the payment service's REST and gRPC APIs."""

import pytest

from dockyard.testing import RunningSystem
from shop.kernel.v1.kernel_pb2 import Money
from shop.payment.v1 import payment_pb2
from shop.payment.v1.payment_pb2_grpc import PaymentServiceStub
from tests.shop.support.clients import (
    PRICE_MINOR,
    Customer,
    Json,
    Staff,
    euros,
    order_body,
    read_json,
    read_problem,
)


def payment_body(customer: Customer, card: str = "tok_ok") -> Json:
    return {"account_id": customer.id, "amount": euros(700), "card_token": card}


def test_charge_and_refund_are_posted_to_the_ledger(customer: Customer, staff: Staff) -> None:
    payments = staff.http("payment")

    payment = read_json(payments.post("/v1/payments", json=payment_body(customer)))
    assert payment["status"] == "charged"
    assert staff.get_charged_minor(customer.id) == 700

    read_json(payments.post(f"/v1/transactions/{payment['transaction_id']}/refund"))
    page = read_json(payments.get(f"/v1/accounts/{customer.id}/postings"))
    assert [posting["amount"] for posting in page["postings"]] == [euros(-700), euros(700)]


@pytest.mark.parametrize("card", ["tok_flaky", "tok_lost_response"])
def test_unreliable_provider_charges_once(
    system: RunningSystem, customer: Customer, staff: Staff, card: str
) -> None:
    read_json(staff.http("payment").post("/v1/payments", json=payment_body(customer, card)))

    assert staff.get_charged_minor(customer.id) == 700
    system.audit()  # It compares the ledger with the provider's charges.


@pytest.mark.parametrize(
    ("card", "code"),
    [
        ("tok_declined", "card-declined"),
        ("tok_insufficient", "insufficient-funds"),
        ("tok_3ds", "confirmation-required"),
    ],
)
def test_declined_card_is_not_charged(
    customer: Customer, staff: Staff, card: str, code: str
) -> None:
    response = staff.http("payment").post("/v1/payments", json=payment_body(customer, card))

    assert read_problem(response, 409) == code
    assert staff.get_charged_minor(customer.id) == 0


def test_charge_of_an_order_cannot_be_refunded_directly(
    customer: Customer, staff: Staff, sku: str
) -> None:
    order = customer.order(order_body(sku))

    response = staff.http("payment").post(f"/v1/transactions/{order['order_id']}/refund")

    assert response.status_code == 403
    assert staff.get_charged_minor(customer.id) == PRICE_MINOR


def test_customer_sees_only_their_own_account_and_cannot_charge(
    system: RunningSystem, customer: Customer, staff: Staff
) -> None:
    read_json(staff.http("payment").post("/v1/payments", json=payment_body(customer)))
    path = f"/v1/accounts/{customer.id}"
    stranger = Customer(system).http("payment")

    assert read_json(customer.http("payment").get(path))["charged"] == euros(700)
    assert stranger.get(path).status_code == 404
    assert stranger.get(f"{path}/postings").status_code == 404
    assert stranger.post("/v1/payments", json=payment_body(customer)).status_code == 403


def test_unsigned_webhook_is_refused(system: RunningSystem) -> None:
    webhook = {"type": "charge.captured", "data": {"reference": "pay_1"}}

    response = system.http("payment", user=None).post("/v1/webhooks/psp", json=webhook)

    assert read_problem(response, 401) == "invalid-signature"


def test_grpc_charges_once_for_each_transaction_and_refunds(
    customer: Customer, staff: Staff
) -> None:
    charge = payment_pb2.ChargeRequest(
        transaction_id=staff.new_transaction_id(),
        account_id=customer.id,
        amount=Money(minor_units=700, currency="EUR"),
        card_token="tok_ok",
    )
    refund = payment_pb2.RefundRequest(transaction_id=charge.transaction_id)

    with staff.channel("payment") as channel:
        stub = PaymentServiceStub(channel)
        stub.Charge(charge, metadata=staff.metadata)
        stub.Charge(charge, metadata=staff.metadata)
        assert staff.get_charged_minor(customer.id) == 700

        stub.Refund(refund, metadata=staff.metadata)
        assert staff.get_charged_minor(customer.id) == 0
