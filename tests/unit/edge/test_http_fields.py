from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pydantic import BaseModel

from libs.edge.http import fingerprint, prefer_wait
from libs.edge.page_tokens import decode_page_token, encode_page_token
from libs.kernel.errors import Invalid

VISIBLE = st.characters(min_codepoint=ord("!"), max_codepoint=ord("~"))


@pytest.mark.parametrize(
    ("prefer", "seconds"),
    [
        ("", 0.0),
        ("wait=10", 10.0),
        ("Wait = 10", 10.0),
        ('wait="10"', 10.0),
        ("wait=0.5", 0.5),
        ("respond-async, wait=10", 10.0),
        ("wait=10, handling=lenient", 10.0),
        ("wait=3600", 60.0),
        ("wait=0", 0.0),
        ("await=10", 0.0),
        ("wait=soon", 0.0),
        ("wait=-5", 0.0),
    ],
)
def test_a_caller_says_how_long_it_waits(prefer: str, seconds: float) -> None:
    assert prefer_wait(prefer) == seconds


@given(st.text())
def test_no_preference_breaks_a_request(prefer: str) -> None:
    assert 0 <= prefer_wait(prefer) <= 60


@given(st.text(VISIBLE, max_size=40))
def test_a_page_token_leads_to_the_key_it_was_made_from(key: str) -> None:
    token = encode_page_token(key, "orders", "ada")
    assert decode_page_token(token, "orders", "ada") == key
    assert token.isascii() and not set(token) & set("+/=&?# ")


def test_a_page_token_is_good_for_the_list_it_was_given_out_for() -> None:
    token = encode_page_token("ord_1", "orders", "ada")
    for listed in (("orders", ""), ("orders", "bob"), ("postings", "ada"), ()):
        with pytest.raises(Invalid, match="page_token"):
            decode_page_token(token, *listed)


def test_the_last_page_has_no_token_and_no_token_is_the_first_page() -> None:
    assert encode_page_token("") == ""
    assert decode_page_token("") == ""


@pytest.mark.parametrize("token", ["!", "a", "////", "=", "_w", "A" * 300, "é", "AA", encode_page_token("two words")])
def test_a_token_that_we_never_gave_out_is_refused(token: str) -> None:
    with pytest.raises(Invalid) as raised:
        decode_page_token(token)
    assert raised.value.code == "page-token-invalid"


def test_a_list_may_know_its_keys_better() -> None:
    assert decode_page_token(encode_page_token("7"), is_key=str.isdecimal) == "7"
    with pytest.raises(Invalid):
        decode_page_token(encode_page_token("lamp"), is_key=str.isdecimal)


@given(st.text(max_size=300))
def test_no_token_breaks_a_request(token: str) -> None:
    with suppress(Invalid):
        decode_page_token(token)


class Line(BaseModel):
    sku: str
    quantity: int = 1


def test_a_repeat_has_the_fingerprint_of_the_first_and_nothing_else_has() -> None:
    lamp = Line(sku="lamp")
    first = fingerprint("POST", "/v1/orders", lamp)
    assert first == fingerprint("POST", "/v1/orders", Line(quantity=1, sku="lamp"))
    others = {
        fingerprint("PUT", "/v1/orders", lamp),
        fingerprint("POST", "/v1/order", lamp),
        fingerprint("POST", "/v1/orders", Line(sku="rope")),
        fingerprint("POST", "/v1/orders", Line(sku="lamp", quantity=2)),
    }
    assert first not in others and len(others) == 4 and len(first) == 32
