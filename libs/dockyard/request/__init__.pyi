from .client_address import address_key as address_key
from .metadata import Priority as Priority
from .metadata import current_request as current_request
