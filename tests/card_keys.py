"""A card encryption key pair for the test run, like the one that `dockyard up` generates for a platform."""

from libs.runtime.clock import SystemClock
from libs.runtime.envelope_encryption import Decryptor, Encryptor, generate_key_pair

PRIVATE_KEY, PUBLIC_KEY = generate_key_pair()
DECRYPTOR = Decryptor([PRIVATE_KEY])
ENCRYPTOR = Encryptor(PUBLIC_KEY, SystemClock().monotonic)
