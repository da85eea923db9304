"""Keys for cards: as `dockyard up` makes them for an instance, here for the processes of one run of the tests."""

from libs.runtime.clock import SystemClock
from libs.runtime.envelope_encryption import Decryptor, Encryptor, generate_key_pair

PRIVATE_KEY, PUBLIC_KEY = generate_key_pair()
DECRYPTOR = Decryptor([PRIVATE_KEY])
ENCRYPTOR = Encryptor(PUBLIC_KEY, SystemClock().monotonic)
