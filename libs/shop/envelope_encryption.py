"""Envelope encryption of card tokens for the holder of a private key.

A ciphertext has the form `1~KEY~BYTES`: the format version, the id of the recipient's key, and a base64url payload. The
payload is a data key encrypted with HPKE (RFC 9180: X25519, HKDF-SHA256, AES-128-GCM), a nonce, and the text encrypted
with AES-128-GCM. Decryption needs the same associated data as encryption.

HPKE costs each side half a millisecond and AES a few microseconds, so a process reuses its data key for an hour and
recipients cache it. See ADR 29.
"""

import hashlib
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Callable, Sequence
from functools import lru_cache

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hpke import AEAD, KDF, KEM, Suite

KEY_PATTERN = "[A-Za-z0-9_-]{43}"
"""A regular expression for a key in a setting: 32 bytes in base64url."""
VERSION = "1"
SEPARATOR = "~"
# How long a process encrypts with one data key.
DATA_KEY_LIFETIME_SECONDS = 3600.0
# A cached data key takes about 200 bytes. Each encrypting process adds one per hour.
DATA_KEY_CACHE_SIZE = 1024
DATA_KEY_BITS = 128
NONCE_BYTES = 12
# HPKE's ephemeral public key, the data key, and the authentication tag.
WRAPPED_KEY_BYTES = 32 + DATA_KEY_BITS // 8 + 16

_HPKE = Suite(KEM.X25519, KDF.HKDF_SHA256, AEAD.AES_128_GCM)
_HPKE_INFO = b"dockyard sealed text 1"


class DecryptionError(Exception):
    """An error for a ciphertext that is malformed, was modified, or needs another key or associated data."""


class EnvelopeEncryptor:
    """An encryptor of strings that only the holder of the matching private key can decrypt.

    Args:
        public_key: The recipient's X25519 public key in base64url.
        monotonic: Returns the monotonic time in seconds, to rotate the data key.
    """

    def __init__(self, public_key: str, monotonic: Callable[[], float]) -> None:
        self._public_key = X25519PublicKey.from_public_bytes(_b64decode(public_key))
        self._prefix = SEPARATOR.join((VERSION, _key_id(self._public_key), ""))
        self._monotonic = monotonic
        self._rotate_data_key()

    def encrypt(self, plaintext: str, associated_data: str) -> str:
        """Encrypt a string and bind it to `associated_data`, which the recipient must supply to decrypt it."""
        if self._monotonic() >= self._expires_at:
            self._rotate_data_key()

        # A counter is a safe nonce: it never repeats under one data key, and no other process encrypts with that key.
        self._nonce_counter += 1
        nonce = self._nonce_counter.to_bytes(NONCE_BYTES)

        encrypted = self._cipher.encrypt(nonce, plaintext.encode(), associated_data.encode())
        return self._prefix + _b64encode(self._wrapped_key + nonce + encrypted)

    def _rotate_data_key(self) -> None:
        data_key = AESGCM.generate_key(DATA_KEY_BITS)
        self._cipher = AESGCM(data_key)
        self._wrapped_key = _HPKE.encrypt(data_key, self._public_key, info=_HPKE_INFO)
        self._nonce_counter = 0
        self._expires_at = self._monotonic() + DATA_KEY_LIFETIME_SECONDS


class EnvelopeDecryptor:
    """A decryptor of strings that were encrypted for any of several private keys, which allows key rotation.

    Attributes:
        public_key: The public key of the first private key, with which the recipient can encrypt for itself.
    """

    def __init__(self, private_keys: Sequence[str]) -> None:
        keys = [X25519PrivateKey.from_private_bytes(_b64decode(key)) for key in private_keys]
        self.public_key = _b64encode(keys[0].public_key().public_bytes_raw())
        self._keys = {_key_id(key.public_key()): key for key in keys}
        self._cipher = lru_cache(DATA_KEY_CACHE_SIZE)(self._unwrap_data_key)

    def decrypt(self, ciphertext: str, associated_data: str) -> str:
        """Decrypt a string produced by `EnvelopeEncryptor.encrypt` and return the plaintext.

        Raises:
            DecryptionError: If the key is unknown, the ciphertext is invalid, or `associated_data` does not match.
        """
        try:
            version, key_id, body = ciphertext.split(SEPARATOR)
            if version != VERSION:
                raise DecryptionError(f"unsupported ciphertext version {version}")

            data = _b64decode(body)
            nonce_offset = WRAPPED_KEY_BYTES
            text_offset = WRAPPED_KEY_BYTES + NONCE_BYTES
            wrapped_key = data[:nonce_offset]
            nonce = data[nonce_offset:text_offset]
            encrypted = data[text_offset:]

            cipher = self._cipher(key_id, wrapped_key)
            return cipher.decrypt(nonce, encrypted, associated_data.encode()).decode()
        except KeyError:
            raise DecryptionError("the private key for this ciphertext is not configured") from None
        except InvalidTag, ValueError:
            raise DecryptionError(
                "the ciphertext is invalid or the associated data does not match"
            ) from None

    def _unwrap_data_key(self, key_id: str, wrapped_key: bytes) -> AESGCM:
        return AESGCM(_HPKE.decrypt(wrapped_key, self._keys[key_id], info=_HPKE_INFO))


def generate_key_pair() -> tuple[str, str]:
    """Generate an X25519 key pair and return the private and the public key, each in base64url."""
    private = X25519PrivateKey.generate()
    public = private.public_key()
    return _b64encode(private.private_bytes_raw()), _b64encode(public.public_bytes_raw())


def is_encrypted(text: str) -> bool:
    """Return True if a string looks encrypted: it contains the ciphertext separator `~`."""
    return SEPARATOR in text


def _key_id(key: X25519PublicKey) -> str:
    """Return a short fingerprint that identifies a public key."""
    return hashlib.sha256(key.public_bytes_raw()).hexdigest()[:8]


def _b64encode(data: bytes) -> str:
    return urlsafe_b64encode(data).rstrip(b"=").decode()


def _b64decode(text: str) -> bytes:
    """Decode unpadded base64url text. Raises `ValueError` if it is malformed."""
    return urlsafe_b64decode(text + "=" * (-len(text) % 4))
