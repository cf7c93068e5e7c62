"""Drops the original frames of degraded links with tc filters, so that only the copies from our forwarder (`forwarder.py`) arrive.

Filters on the receiver's bridge port redirect the frames to a sink: a bridge without ports, which discards them. The programs nft and tc
may be missing, so this speaks netlink directly. It needs only common Linux features: clsact (a qdisc that only holds filters), u32 (a
filter that compares header words), bpf (one that runs a program) and mirred (an action that redirects a packet).

Filters do not expire by themselves, so they are recorded in the ledger (`ledger.py`). The forwarder also removes them when its pipe closes,
and they disappear with their port.
"""

from __future__ import annotations

import contextlib
import errno
import hashlib
import socket
import struct
from collections.abc import Collection, Mapping
from typing import Any

from ..network.netlink import CREATE, EXCLUSIVE, NESTED, attribute, netlink_dump, open_netlink, request_change
from ..network.netns import try_in_new_netns
from ..network.nft import AddressPair
from ..network.packet_sockets import pack_address
from ..network.patterns import LINK_UPKEEP, compile_patterns, match_mac, pack_program
from ..network.ports import Port
from ..undo.changes import UNDO_FUNCTIONS
from ..undo.ledger import Ledger

# Constants from linux/rtnetlink.h, linux/pkt_sched.h and linux/pkt_cls.h, without their prefixes.
NEW_LINK, DEL_LINK, NEW_QDISC, DEL_QDISC, NEW_FILTER, DEL_FILTER, GET_FILTER = 16, 17, 36, 37, 44, 45, 46
CLSACT, CLSACT_HANDLE, INGRESS, EGRESS = 0xFFFFFFF1, 0xFFFF0000, 0xFFFFFFF2, 0xFFFFFFF3
STOLEN, EGRESS_REDIRECT, TERMINAL = 4, 1, 1
FIRST_PREFERENCE = 0x5B00  # preference (priority) of our first filter
U32_ACTIONS = 7
BPF_ACTIONS, BPF_LENGTH, BPF_PROGRAM = 1, 4, 5
SINK_PREFIX = "sbh-"
PROTOCOL = {4: 0x0800, 16: 0x86DD, 0: 0x0003}  # address size in bytes -> EtherType; 0 means any protocol


def _send_request(kind: int, flags: int, body: bytes, tolerated: tuple[int, ...] = ()) -> int:
    """Send one netlink request. Return 0, or the error number if it is in `tolerated`; raise OSError for any other error."""
    with open_netlink() as netlink:
        return request_change(netlink, kind, flags, body, tolerated)


def _tc_message(index: int, handle: int, parent: int, info: int) -> bytes:
    """Encode a struct tcmsg."""
    return struct.pack("=BBHiIII", 0, 0, 0, index, handle, parent, info)


def _filter_info(preference: int, address_size: int) -> int:
    """Return the tcm_info field that identifies a filter: its preference in the high 16 bits, and its EtherType in the low ones."""
    return preference << 16 | socket.htons(PROTOCOL[address_size])


def add_redirect_filter(
    kind: str, options: bytes, actions_attribute: int, index: int, preference: int, address_size: int, sink: int
) -> None:
    """Add an egress filter of the type `kind` to an interface. The filter redirects its matches to the interface `sink`.

    `options` are the filter's encoded attributes, and `actions_attribute` is the type of the attribute that holds its actions.
    `address_size` selects the protocol (see PROTOCOL).
    """
    # struct tc_mirred: send the packet out of the sink instead, and end its processing here (STOLEN).
    mirred = struct.pack("=IIiiiiI", 0, 0, STOLEN, 0, 0, EGRESS_REDIRECT, sink)
    # TCA_ACT_KIND; TCA_ACT_OPTIONS holding TCA_MIRRED_PARMS
    action = attribute(1, b"mirred\0") + attribute(2 | NESTED, attribute(2, mirred))
    options += attribute(actions_attribute | NESTED, attribute(1 | NESTED, action))  # a list of actions, numbered from 1
    # Attribute 1 is TCA_KIND, and 2 is TCA_OPTIONS.
    body = (
        _tc_message(index, 0, EGRESS, _filter_info(preference, address_size))
        + attribute(1, kind.encode() + b"\0")
        + attribute(2 | NESTED, options)
    )
    _send_request(NEW_FILTER, CREATE | EXCLUSIVE, body)


def _add_u32_filter(index: int, preference: int, source: bytes, destination: bytes, sink: int) -> None:
    """Add a u32 filter that redirects packets from `source` to `destination` to the sink."""
    source_offset = 12 if len(source) == 4 else 8  # offset of the source address in the IP header; the destination follows it
    addresses = source + destination
    # One struct tc_u32_key (mask, value, offset, offset mask) for each 32-bit word of the two addresses. All must match.
    keys = b"".join(struct.pack("=4s4sii", b"\xff" * 4, addresses[i : i + 4], source_offset + i, 0) for i in range(0, len(addresses), 4))
    selector = struct.pack("=BBBxHHhhI", TERMINAL, 0, len(addresses) // 4, 0, 0, 0, 0, 0) + keys  # struct tc_u32_sel, attribute 5 below
    add_redirect_filter("u32", attribute(5, selector), U32_ACTIONS, index, preference, len(source), sink)


def add_bpf_filter(program: bytes, index: int, preference: int, address_size: int, sink: int) -> None:
    """Add a filter that redirects the packets which a classic BPF program matches to the sink."""
    options = attribute(BPF_LENGTH, struct.pack("=H", len(program) // 8)) + attribute(BPF_PROGRAM, program)
    add_redirect_filter("bpf", options, BPF_ACTIONS, index, preference, address_size, sink)


def _add_mac_filter(index: int, preference: int, source: bytes, sink: int) -> None:
    """Add a filter that redirects all frames from a MAC address to the sink, except link upkeep."""
    add_bpf_filter(pack_program(compile_patterns([match_mac(source, True)], LINK_UPKEEP, 0xFFFFFFFF)), index, preference, 0, sink)


def drop_filter(index: int, preference: int, address_size: int) -> None:
    """Remove one filter, if it still exists."""
    gone_errors = (errno.ENOENT, errno.ENODEV, errno.EINVAL)
    _send_request(DEL_FILTER, 0, _tc_message(index, 0, EGRESS, _filter_info(preference, address_size)), gone_errors)


def undo_port(index: str, undo_data: dict[str, Any]) -> None:
    """Remove our filters from a port, and also its clsact qdisc if we created that and it is now empty.

    `undo_data` has "filters", a list of [preference, address size], and "made", which is true if we created the qdisc.
    """
    for preference, address_size in undo_data["filters"]:
        drop_filter(int(index), preference, address_size)
    if undo_data["made"] and not _has_filters(int(index)):
        body = _tc_message(int(index), CLSACT_HANDLE, CLSACT, 0) + attribute(1, b"clsact\0")
        _send_request(DEL_QDISC, 0, body, (errno.ENOENT, errno.ENODEV, errno.EINVAL))


def _has_filters(index: int) -> bool:
    """Return True if the port has any filters. Others may have added theirs to our qdisc."""
    try:
        return any(netlink_dump(GET_FILTER, _tc_message(index, 0, parent, 0)) for parent in (INGRESS, EGRESS))
    except OSError as error:
        if error.errno in (errno.ENOENT, errno.ENODEV, errno.EINVAL):
            return False
        raise


def open_port(index: int, ledger: Ledger) -> dict[str, Any]:
    """Create the clsact qdisc on a port if it has none, and return the undo data for `undo_port`."""
    # Until Linux has answered, we do not know whether the qdisc is ours, so the first record does not allow removing it.
    ledger.record_change("tc", str(index), {"made": False, "filters": []})
    body = _tc_message(index, CLSACT_HANDLE, CLSACT, 0) + attribute(1, b"clsact\0")
    already_exists = _send_request(NEW_QDISC, CREATE | EXCLUSIVE, body, (errno.EEXIST,))
    undo_data = {"made": not already_exists, "filters": []}
    ledger.record_change("tc", str(index), undo_data)
    return undo_data


def remove_sink(name: str, undo_data: Any = None) -> None:
    """Remove the sink interface, if it exists."""
    body = struct.pack("=BxHiII", 0, 0, 0, 0, 0) + attribute(3, name.encode() + b"\0")  # struct ifinfomsg and IFLA_IFNAME
    _send_request(DEL_LINK, 0, body, (errno.ENODEV,))


UNDO_FUNCTIONS["tc"] = undo_port
UNDO_FUNCTIONS["sink"] = remove_sink


def make_sink(name: str, kind: str = "bridge") -> int:
    """Create the sink interface unless it exists, and return its index."""
    link_info = attribute(18 | NESTED, attribute(1, kind.encode() + b"\0"))  # IFLA_LINKINFO holding IFLA_INFO_KIND
    # ifinfomsg with IFF_UP set, and the name
    body = struct.pack("=BxHiII", 0, 0, 0, 1, 1) + attribute(3, name.encode() + b"\0") + link_info
    _send_request(NEW_LINK, CREATE | EXCLUSIVE, body, (errno.EEXIST,))
    return socket.if_nametoindex(name)


def sink_name(run: str) -> str:
    """Return the name of a run's sink interface."""
    return f"{SINK_PREFIX}{hashlib.sha256(run.encode()).hexdigest()[:10]}"


class TcInterceptor:
    """Intercepts frames with one run's tc filters."""

    name = "tc filters on the receiver's port"
    by_mac = True
    sink = 0  # the forwarder reads the frames on the sender's port, not on the sink

    def __init__(self, run: str, ledger: Ledger) -> None:
        self._sink, self._ledger = sink_name(run), ledger
        self._filters: dict[AddressPair, tuple[int, int]] = {}  # pair of IP or MAC addresses -> (port index, filter preference)
        self._ports: dict[int, dict[str, Any]] = {}  # port index -> its undo data (see `undo_port`)
        self._sink_index = 0

    @property
    def changes(self) -> list[tuple[str, str, Any]]:
        """The ledger records (kind, key, undo data) of what is currently installed."""
        sink = [("sink", self._sink, None)] if self._sink_index else []
        return sink + [("tc", str(index), undo_data) for index, undo_data in self._ports.items()]

    def set_intercepted(self, pairs: Mapping[AddressPair, Port], ports: Collection[tuple[Port, Port]] = ()) -> None:
        """Replace the set of intercepted pairs, filter by filter. Raise OSError on failure."""
        pairs = {**pairs, **{(source.mac.hex(), destination.mac.hex()): destination for source, destination in ports}}
        if pairs and not self._sink_index:
            self._ledger.record_change("sink", self._sink, None)
            self._sink_index = make_sink(self._sink)
        # Remove the filters that are no longer wanted or whose node has a new port, then add the missing ones.
        for pair in [pair for pair, (index, _) in self._filters.items() if pair not in pairs or pairs[pair].number != index]:
            self._release(pair)
        for pair, port in pairs.items():
            if pair not in self._filters:
                self._intercept(pair, port.number)
        # Clean up the ports that have no filter left, and finally the sink.
        for index in set(self._ports) - {index for index, _ in self._filters.values()}:
            undo_port(str(index), self._ports.pop(index))
            self._ledger.record_undone("tc", str(index))
        if not pairs and self._sink_index:
            remove_sink(self._sink)
            self._ledger.record_undone("sink", self._sink)
            self._sink_index = 0

    def _intercept(self, pair: AddressPair, index: int) -> None:
        if index not in self._ports:
            self._ports[index] = open_port(index, self._ledger)
        undo_data = self._ports[index]
        # Each filter gets a preference of its own, by which it can be deleted alone.
        used_preferences = {preference for preference, _ in undo_data["filters"]}
        preference = next(number for number in range(FIRST_PREFERENCE, 0xFFFF) if number not in used_preferences)
        undo_data["filters"] = [*undo_data["filters"], [preference, _get_address_size(pair)]]
        self._ledger.record_change("tc", str(index), undo_data)
        if _get_address_size(pair):
            self._redirect(index, preference, pack_address(pair[0]), pack_address(pair[1]))
        else:
            _add_mac_filter(index, preference, bytes.fromhex(pair[0]), self._sink_index)
        self._filters[pair] = (index, preference)

    def _redirect(self, index: int, preference: int, source: bytes, destination: bytes) -> None:
        _add_u32_filter(index, preference, source, destination, self._sink_index)

    def _release(self, pair: AddressPair) -> None:
        index, preference = self._filters.pop(pair)
        with contextlib.suppress(OSError):  # at the latest, the filter disappears with its port
            drop_filter(index, preference, _get_address_size(pair))
        undo_data = self._ports[index]
        undo_data["filters"] = [each for each in undo_data["filters"] if each[0] != preference]


def _get_address_size(pair: AddressPair) -> int:
    """Return the size of the pair's IP addresses, or 0 if it has MAC addresses."""
    return 16 if ":" in pair[0] else 4 if "." in pair[0] else 0


def tc_unavailable_reason() -> str:
    """Try out the filters on the loopback interface of a new namespace. Return "" if they work, otherwise the reason."""
    reason = try_in_new_netns(_try_filters)
    return reason and f"tc filters (clsact, u32, bpf, mirred): {reason}"


def _try_filters() -> None:
    _send_request(NEW_QDISC, CREATE | EXCLUSIVE, _tc_message(1, CLSACT_HANDLE, CLSACT, 0) + attribute(1, b"clsact\0"))
    _add_u32_filter(1, FIRST_PREFERENCE, bytes((198, 18, 0, 1)), bytes((198, 18, 0, 2)), make_sink("sbh"))
    _add_mac_filter(1, FIRST_PREFERENCE + 1, bytes(6), make_sink("sbh"))
