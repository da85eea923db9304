"""A key pair that encrypts card tokens in tests, like the one that `dockyard up` generates for a platform."""

from dockyard.runtime.clock import SystemClock
from dockyard.runtime.envelope_encryption import EnvelopeEncryptor, generate_key_pair

PRIVATE_KEY, PUBLIC_KEY = generate_key_pair()
ENCRYPTOR = EnvelopeEncryptor(PUBLIC_KEY, SystemClock().monotonic)
