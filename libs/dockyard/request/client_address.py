"""The identity of an anonymous client, for limits that count by IP address."""

import re
from ipaddress import IPv4Address, IPv6Address, IPv6Network
from urllib.parse import unquote

# An IPv6 host chooses the other 64 bits of its address itself (RFC 8981).
IPV6_PREFIX_BITS = 64
# A translator puts all IPv4 clients into this network (RFC 6052).
_NAT64_NETWORK = IPv6Network("64:ff9b::/96")

_IPV4_WITH_PORT = re.compile(r"(?:ipv4:)?(\d+\.\d+\.\d+\.\d+):\d+")
_IPV6_IN_BRACKETS = re.compile(r"(?:ipv6:)?\[(.+)\](?::\d+)?")


def address_key(address: str) -> str:
    """Return the key by which to limit a client: its IPv4 address, or the /64 network of its IPv6 address.

    An IPv6 address that stands for an IPv4 client, such as ``::ffff:192.0.2.1``, counts as that client.

    Args:
        address: FastAPI's `request.client.host`, or gRPC's `context.peer()`. A port and a zone id are ignored. Text
            that is not an IP address is returned unchanged.
    """
    if ":" not in address:
        return address
    if with_port := _IPV4_WITH_PORT.fullmatch(address):
        return with_port[1]

    in_brackets = _IPV6_IN_BRACKETS.fullmatch(unquote(address))
    try:
        ipv6 = IPv6Address(in_brackets[1] if in_brackets else address)
    except ValueError:
        return address

    if ipv6.ipv4_mapped or ipv6 in _NAT64_NETWORK:
        return str(IPv4Address(ipv6.packed[-4:]))
    return str(IPv6Network((ipv6.packed, IPV6_PREFIX_BITS), strict=False))
