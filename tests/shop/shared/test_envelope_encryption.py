"""Tests of envelope encryption: decryption needs the right private key and the same associated data."""

import pytest

from shop.envelope_encryption import (
    DATA_KEY_LIFETIME_SECONDS,
    DecryptionError,
    EnvelopeDecryptor,
    EnvelopeEncryptor,
    generate_key_pair,
    is_encrypted,
)
from shop.fields import CARD, ID

PRIVATE, PUBLIC = generate_key_pair()
OTHER_PRIVATE, OTHER_PUBLIC = generate_key_pair()
TOKEN = "t" * ID.max_length


def make_encryptor(public_key: str = PUBLIC) -> EnvelopeEncryptor:
    return EnvelopeEncryptor(public_key, lambda: 0.0)


def test_encrypted_token_hides_the_plaintext_and_round_trips() -> None:
    ciphertext = make_encryptor().encrypt(TOKEN, "ord_1")
    assert TOKEN not in ciphertext and is_encrypted(ciphertext) and not is_encrypted(TOKEN)
    assert CARD.is_valid(ciphertext) and not ID.is_valid(ciphertext)
    assert EnvelopeDecryptor([PRIVATE]).decrypt(ciphertext, "ord_1") == TOKEN


def test_decryption_fails_with_other_associated_data_or_key() -> None:
    ciphertext = make_encryptor().encrypt("tok_ok", "ord_1")
    with pytest.raises(DecryptionError, match="associated data does not match"):
        EnvelopeDecryptor([PRIVATE]).decrypt(ciphertext, "ord_2")
    with pytest.raises(DecryptionError, match="is not configured"):
        EnvelopeDecryptor([OTHER_PRIVATE]).decrypt(ciphertext, "ord_1")


def test_old_ciphertext_decrypts_after_key_rotation() -> None:
    decryptor = EnvelopeDecryptor([OTHER_PRIVATE, PRIVATE])
    assert [
        decryptor.decrypt(make_encryptor(key).encrypt("tok_ok", "ord_1"), "ord_1")
        for key in (PUBLIC, OTHER_PUBLIC)
    ] == ["tok_ok"] * 2


def test_tampered_ciphertext_always_raises_decryption_error() -> None:
    ciphertext, decryptor = (
        make_encryptor().encrypt("tok_ok", "ord_1"),
        EnvelopeDecryptor([PRIVATE]),
    )
    version, key, body = ciphertext.split("~")
    offsets = range(0, len(body), 7)
    tampered = [
        f"{version}~{key}~{body[:offset]}{'A' if body[offset] != 'A' else 'B'}{body[offset + 1 :]}"
        for offset in offsets
    ]
    truncated = [ciphertext[:length] for length in range(0, len(ciphertext), 5)]
    for corrupt in (
        *tampered,
        *truncated,
        f"2~{key}~{body}",
        f"{version}~{key}~",
        "~~",
        "~",
        f"{ciphertext}~",
        f"{version}~{key}~é",
    ):
        with pytest.raises(DecryptionError):
            decryptor.decrypt(corrupt, "ord_1")


def test_ciphertexts_are_unique_and_the_data_key_rotates_hourly() -> None:
    now_seconds = 0.0
    encryptor = EnvelopeEncryptor(PUBLIC, lambda: now_seconds)
    decryptor = EnvelopeDecryptor([PRIVATE])

    first, second = (encryptor.encrypt("tok_ok", "ord_1") for _ in range(2))
    now_seconds += DATA_KEY_LIFETIME_SECONDS
    later = encryptor.encrypt("tok_ok", "ord_1")
    start = len("1~01234567~") + 80
    assert first != second and first[:start] == second[:start] != later[:start]
    assert {decryptor.decrypt(ciphertext, "ord_1") for ciphertext in (first, second, later)} == {
        "tok_ok"
    }
