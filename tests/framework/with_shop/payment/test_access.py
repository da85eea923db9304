"""Tests of the access rules for reading an account, charging a card and refunding a charge."""

from urllib.parse import quote

import httpx
import pytest

from dockyard.errors import NotFoundError, PermissionDeniedError
from dockyard.grpc.client import call_unary
from payment.service import service
from shop.actions import CHARGE
from shop.payment.v1 import payment_pb2 as pb
from shop.payment.v1.payment_pb2_grpc import PaymentServiceStub
from shop.scopes import ORDERS, PAYMENTS
from tests.framework.with_shop.payment.api_harness import PaymentApiClients
from tests.framework.with_shop.payment.api_requests import (
    EUR_49,
    build_command,
    execute_batch,
    payment_body,
    post,
    provider_net_amounts,
)
from tests.support.participant_commands import make_command
from tests.support.running_service import parse_problem
from tests.support.tokens import bearer, sign_in
from tests.support.waiting import WAIT_TIMEOUT_SECONDS as TIMEOUT


async def test_customers_with_the_subjects_of_real_providers_read_their_own_accounts(
    payment: PaymentApiClients,
) -> None:
    subjects = (
        "0b9c2f6e-6f0e-4c53-9d3a-5a1d7c0e2b41",
        "auth0|123",
        "ada.o'neil+shop@example.com",
        "x" * 255,
    )
    for number, subject in enumerate(subjects):
        command = make_command(
            CHARGE, pb.ChargeCard(account_id=subject, amount=EUR_49, card="tok_ok"), f"t{number}"
        )
        assert await execute_batch(payment, command) == ["charged"]

        for user in ((subject,), ("sam", PAYMENTS)):
            path, stub = (
                f"/v1/accounts/{quote(subject)}",
                PaymentServiceStub(sign_in(payment.public_channel, *user)),
            )
            assert (await payment.http.get(path, headers=bearer(*user))).json()["charged"][
                "minor_units"
            ] == 4900
            assert (
                len(
                    (await payment.http.get(f"{path}/postings", headers=bearer(*user))).json()[
                        "postings"
                    ]
                )
                == 1
            )
            assert (
                await stub.GetAccount(pb.GetAccountRequest(account_id=subject))
            ).account.charged == EUR_49
            assert (
                len((await stub.ListPostings(pb.ListPostingsRequest(account_id=subject))).postings)
                == 1
            )


async def test_another_customers_account_looks_like_a_missing_one(
    payment: PaymentApiClients,
) -> None:
    await post(payment, "/v1/payments", payment_body())
    stub = PaymentServiceStub(sign_in(payment.public_channel, "grace", ORDERS))

    # Grace has no account yet.
    for account_id in ("ada", "grace"):
        message = f"there is no account {account_id}"
        for path in (f"/v1/accounts/{account_id}", f"/v1/accounts/{account_id}/postings"):
            response = await payment.http.get(path, headers=bearer("grace", ORDERS))
            assert (response.status_code, response.json()["detail"]) == (404, message)
        with pytest.raises(NotFoundError, match=message):
            await call_unary(stub.GetAccount, pb.GetAccountRequest(account_id=account_id), TIMEOUT)
        with pytest.raises(NotFoundError, match=message):
            await call_unary(
                stub.ListPostings, pb.ListPostingsRequest(account_id=account_id), TIMEOUT
            )


async def test_keys_and_page_tokens_belong_to_their_caller(
    payment: PaymentApiClients, psp: httpx.AsyncClient
) -> None:
    for subject in ("sam", "kim", "sam"):
        payment.http.headers.update(bearer(subject, PAYMENTS))
        await post(payment, "/v1/payments", payment_body(), key="same")
    assert await provider_net_amounts(psp) == [4900, 4900]

    token = (await payment.http.get("/v1/accounts/ada/postings?page_size=1")).json()[
        "next_page_token"
    ]
    path = f"/v1/accounts/ada/postings?page_token={token}"
    assert (await payment.http.get(path)).status_code == 200
    assert parse_problem(await payment.http.get(path, headers=bearer("ada"))) == (
        422,
        "page-token-invalid",
    )


async def test_staff_cannot_refund_an_order_directly(
    payment: PaymentApiClients, psp: httpx.AsyncClient
) -> None:
    order_id = service.context.ids.new("ord")
    assert await execute_batch(payment, build_command(order_id)) == ["charged"]

    assert parse_problem(await post(payment, f"/v1/transactions/{order_id}/refund")) == (
        403,
        "coordinated-transaction",
    )
    with pytest.raises(PermissionDeniedError, match="coordinator"):
        await call_unary(payment.stub.Refund, pb.RefundRequest(transaction_id=order_id), TIMEOUT)
    assert await provider_net_amounts(psp) == [4900]
