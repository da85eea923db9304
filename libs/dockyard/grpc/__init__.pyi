from .client import create_channel as create_channel
from .errors import from_rpc_error as from_rpc_error
from .protobuf_mapping import to_message as to_message
from .protobuf_mapping import to_timestamp as to_timestamp
