from contextlib import suppress

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from dockyard.errors import InvalidRequestError
from dockyard.http.app import parse_prefer_wait
from dockyard.http.page_tokens import decode_page_token, encode_page_token

VISIBLE_ASCII = st.characters(min_codepoint=ord("!"), max_codepoint=ord("~"))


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
def test_prefer_wait_is_parsed(prefer: str, seconds: float) -> None:
    assert parse_prefer_wait(prefer) == seconds


@given(st.text())
def test_any_prefer_header_gives_a_bounded_wait(prefer: str) -> None:
    assert 0 <= parse_prefer_wait(prefer) <= 60


@example("")
@given(st.text(VISIBLE_ASCII, max_size=40))
def test_page_token_round_trips(key: str) -> None:
    token = encode_page_token(key, "orders", "ada")
    assert decode_page_token(token, "orders", "ada") == key
    assert bool(token) == bool(key)
    assert token.isascii() and not set(token) & set("+/=&?# ")


def test_page_token_of_another_list_is_rejected() -> None:
    token = encode_page_token("ord_1", "orders", "ada")
    for scope in (("orders", ""), ("orders", "bob"), ("postings", "ada"), ()):
        with pytest.raises(InvalidRequestError, match="page_token"):
            decode_page_token(token, *scope)


@pytest.mark.parametrize(
    "token", ["!", "a", "////", "=", "_w", "A" * 300, "é", "AA", encode_page_token("two words")]
)
def test_malformed_page_token_is_rejected(token: str) -> None:
    with pytest.raises(InvalidRequestError) as raised:
        decode_page_token(token)
    assert raised.value.code == "page-token-invalid"


def test_page_token_uses_a_custom_key_validator() -> None:
    assert decode_page_token(encode_page_token("7"), is_key=str.isdecimal) == "7"
    with pytest.raises(InvalidRequestError):
        decode_page_token(encode_page_token("lamp"), is_key=str.isdecimal)


@given(st.text(max_size=300))
def test_arbitrary_page_token_raises_only_invalid_request(token: str) -> None:
    with suppress(InvalidRequestError):
        decode_page_token(token)
