"""A text sealed for one reader: nobody else can read it, and it opens only with what it was sealed for.

It reads `1~KEY~BYTES`: the version of this form, the key that opens it, and in base64url a data key sealed with HPKE
(RFC 9180: X25519, HKDF-SHA256, AES-128-GCM), then a nonce and the text in AES-128-GCM. Elliptic curves cost each side
half a millisecond, AES some microseconds: a data key serves its process for an hour, and its readers remember it.
"""

import hashlib
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Callable, Sequence
from functools import lru_cache

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hpke import AEAD, KDF, KEM, Suite

# A key as a setting: 32 bytes in base64url.
KEY_PATTERN = "[A-Za-z0-9_-]{43}"
VERSION, SEPARATOR = "1", "~"
# How long a process seals with one data key.
DATA_KEY_LIFETIME_SECONDS = 3600.0
# Data keys that a reader remembers, some 200 bytes each: one an hour for each process that seals.
DATA_KEY_CACHE_SIZE = 1024
DATA_KEY_BITS, NONCE_BYTES = 128, 12
# The data key, with HPKE's own public key and tag.
WRAPPED_KEY_BYTES = 32 + DATA_KEY_BITS // 8 + 16

_HPKE = Suite(KEM.X25519, KDF.HKDF_SHA256, AEAD.AES_128_GCM)
_HPKE_INFO = b"dockyard sealed text 1"


class DecryptionError(Exception):
    """It was sealed for another reader or with something else, or is no sealed text."""


def generate_key_pair() -> tuple[str, str]:
    """A private key, and its public one."""
    private = X25519PrivateKey.generate()
    return _b64encode(private.private_bytes_raw()), _b64encode(private.public_key().public_bytes_raw())


class Encryptor:
    """Seals for whoever has the private key of `public_key`; `monotonic` tells seconds."""

    def __init__(self, public_key: str, monotonic: Callable[[], float]) -> None:
        self._public_key = X25519PublicKey.from_public_bytes(_b64decode(public_key))
        self._prefix = SEPARATOR.join((VERSION, _key_id(self._public_key), ""))
        self._monotonic = monotonic
        self._rotate_data_key()

    def encrypt(self, plaintext: str, associated_data: str) -> str:
        """The text as only its reader can read it, who has to know what it belongs to."""
        if self._monotonic() >= self._expires_at:
            self._rotate_data_key()
        # Counted: no nonce comes twice under one data key, which no other process has.
        self._nonce_counter += 1
        nonce = self._nonce_counter.to_bytes(NONCE_BYTES)
        return self._prefix + _b64encode(
            self._wrapped_key + nonce + self._cipher.encrypt(nonce, plaintext.encode(), associated_data.encode())
        )

    def _rotate_data_key(self) -> None:
        data_key = AESGCM.generate_key(DATA_KEY_BITS)
        self._cipher = AESGCM(data_key)
        self._wrapped_key = _HPKE.encrypt(data_key, self._public_key, info=_HPKE_INFO)
        self._nonce_counter = 0
        self._expires_at = self._monotonic() + DATA_KEY_LIFETIME_SECONDS


class Decryptor:
    """Opens what was sealed for any of these private keys."""

    def __init__(self, private_keys: Sequence[str]) -> None:
        keys = [X25519PrivateKey.from_private_bytes(_b64decode(key)) for key in private_keys]
        self._keys = {_key_id(key.public_key()): key for key in keys}
        self._cipher = lru_cache(DATA_KEY_CACHE_SIZE)(self._unwrap_data_key)

    def decrypt(self, ciphertext: str, associated_data: str) -> str:
        """The text. Raises CannotOpen."""
        try:
            version, key_id, body = ciphertext.split(SEPARATOR)
            if version != VERSION:
                raise DecryptionError(f"version {version} is not known here")
            data = _b64decode(body)
            nonce_offset, text_offset = WRAPPED_KEY_BYTES, WRAPPED_KEY_BYTES + NONCE_BYTES
            cipher = self._cipher(key_id, data[:nonce_offset])
            return cipher.decrypt(data[nonce_offset:text_offset], data[text_offset:], associated_data.encode()).decode()
        except KeyError:
            raise DecryptionError("the key that it was sealed for is not here") from None
        except (InvalidTag, ValueError):
            raise DecryptionError("it was changed, or sealed for something else") from None

    def _unwrap_data_key(self, key_id: str, wrapped_key: bytes) -> AESGCM:
        return AESGCM(_HPKE.decrypt(wrapped_key, self._keys[key_id], info=_HPKE_INFO))


def is_encrypted(text: str) -> bool:
    """Whether it is sealed, or a name as services give them."""
    return SEPARATOR in text


def _key_id(key: X25519PublicKey) -> str:
    """Tells keys apart."""
    return hashlib.sha256(key.public_bytes_raw()).hexdigest()[:8]


def _b64encode(data: bytes) -> str:
    return urlsafe_b64encode(data).rstrip(b"=").decode()


def _b64decode(text: str) -> bytes:
    """Raises ValueError."""
    return urlsafe_b64decode(text + "=" * (-len(text) % 4))
