"""A key pair that encrypts card tokens in tests, like the one that `dockyard up` generates for a platform."""

from dockyard.runtime.clock import SystemClock
from dockyard.runtime.envelope_encryption import EnvelopeDecryptor, EnvelopeEncryptor, generate_key_pair

PRIVATE_KEY, PUBLIC_KEY = generate_key_pair()
DECRYPTOR = EnvelopeDecryptor([PRIVATE_KEY])
ENCRYPTOR = EnvelopeEncryptor(PUBLIC_KEY, SystemClock().monotonic)
