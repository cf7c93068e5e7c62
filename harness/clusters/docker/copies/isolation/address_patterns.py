"""Finds text that refers to addresses of some IPv4 subnets. It errs towards finding one."""

from __future__ import annotations

import re
from collections.abc import Sequence
from ipaddress import IPv4Network

DOT = r"\\{0,2}\."  # also in a regular expression, and in JSON that has one
NO_MORE_OCTETS = rf"(?!\d|{DOT}\d)"
BEFORE_OTHER_NUMBERS = r"[\d.M]"  # M10.5.0 is a rule of many time zones
# Such as 10.0.0.0/8, 10.0.0.0/255.0.0.0 or 10.0.0.0 255.0.0.0.
RANGE = re.compile(rb"(?<![\d.])(\d{1,3}(?:\.\d{1,3}){3})(?:/(\d{1,2})\b(?!\.\d)|[/ \t]+(255(?:\.\d{1,3}){3}))")
DOCKER_POOLS = (IPv4Network("172.16.0.0/12"), IPv4Network("192.168.0.0/16"))  # from which it chooses by default
LARGEST_DOCKER_SUBNET = 16  # the length of its prefix


class AddressPatterns:
    """The ways to refer to these subnets. The constructor raises ValueError unless all are IPv4."""

    def __init__(self, subnets: Sequence[str]) -> None:
        self._subnets = [IPv4Network(subnet, strict=False) for subnet in subnets]
        self._addresses = [pattern for subnet in self._subnets for pattern in _compile_addresses(subnet)]
        self._starts = [pattern for subnet in self._subnets for pattern in _compile_starts(subnet)]

    def find_address(self, data: bytes) -> str:
        """Return an address that begins like one of the subnets, or its first three octets; "" if there is none."""
        return _find_first(self._addresses, data)

    def find_reference(self, data: bytes) -> str:
        """Likewise, but also a shorter start or a wider range, such as 10.% or 10.0.0.0/8. Most libraries have such text."""
        ranges = (found[0].decode() for found in RANGE.finditer(data) if self._is_decisive(found))
        return _find_first([*self._addresses, *self._starts], data) or next(ranges, "")

    def _is_decisive(self, found: re.Match[bytes]) -> bool:
        """Return whether a range may cover the fixed subnet but not its replacement, or the other way round."""
        try:
            wide = IPv4Network(f"{found[1].decode()}/{(found[2] or found[3]).decode()}", strict=False)
        except ValueError:
            return False
        replacements = DOCKER_POOLS if wide.prefixlen <= LARGEST_DOCKER_SUBNET else ()
        return wide.prefixlen > 0 and any(map(wide.overlaps, (*self._subnets, *replacements)))


def _find_first(patterns: Sequence[re.Pattern[bytes]], data: bytes) -> str:
    return next((found[0].decode() for pattern in patterns if (found := pattern.search(data))), "")


def _compile_addresses(subnet: IPv4Network) -> list[re.Pattern[bytes]]:
    """For 172.28.0.0/16, these match 172.28.5.9, 172.28.5.$i and 172.28.0."""
    fixed = min(3, max(1, subnet.prefixlen // 8))
    other_octets = rf"(?:{DOT}\d{{1,3}}){{{3 - fixed}}}{DOT}\d{{0,3}}"
    return [_compile(subnet, fixed, other_octets), _compile(subnet, 3, NO_MORE_OCTETS)]


def _compile_starts(subnet: IPv4Network) -> list[re.Pattern[bytes]]:
    """For 172.28.0.0/16, these match 172.28, 172.% and 172.28.5."""
    starts = [_compile(subnet, 2, NO_MORE_OCTETS), _compile(subnet, 1, rf"{DOT}[$%*]")]
    if subnet.prefixlen < 24:
        starts.append(_compile(subnet, 2, rf"{DOT}\d{{1,3}}{NO_MORE_OCTETS}"))
    return starts


def _compile(subnet: IPv4Network, count: int, rest: str) -> re.Pattern[bytes]:
    """Return the pattern of so many of a subnet's octets, and then `rest`. It begins with plain text, since `re` finds that far sooner."""
    first, *others = str(subnet.network_address).split(".")[:count]
    start = f"{first}(?<!{BEFORE_OTHER_NUMBERS}{first})"
    return re.compile((DOT.join([start, *others]) + rest).encode())
