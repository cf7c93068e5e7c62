"""Removes what a dead run left on links: nft tables, tc filters and their sink, netem queues, and DNS tables in the nodes' namespaces.

Filters and queueing disciplines do not expire by themselves. If the agent, the watchdog and the forwarder were all killed, only this module
removes them. It finds them by names derived from the run id: those of the tables, that of the sink (the interface to which the filters
redirect), and the netem handle.
"""

from __future__ import annotations

import errno
import socket
import struct

from ..links import dns
from ..network.netlink import netlink_dump, parse_attributes
from ..network.nft import NftError, run_nft
from ..network.ports import list_interfaces
from . import egress_intercept, netem
from .nft_intercept import remove_table
from .tc_intercept import EGRESS, GET_FILTER, PROTOCOL, U32_ACTIONS, drop_filter, remove_sink, sink_name


def heal_links(run: str, pids: list[int]) -> tuple[list[str], list[str]]:
    """Remove a run's leftovers on links. Return descriptions of (what was removed, what could not be)."""
    done: list[str] = []
    failures: list[str] = []
    bridge_table = ("bridge", f"splitbrain_{run}_held", remove_table)
    for family, table, remove in (bridge_table, ("netdev", egress_intercept.table_name(run), egress_intercept.remove_table)):
        try:
            run_nft(["list", "table", family, table])
            remove(table)
            done.append(f"the table {table}")
        except NftError:
            pass  # no table, or no nft and so no table of ours
        except OSError as error:
            failures.append(f"the table {table}: {error}")
    for pid in pids:
        try:
            if dns.remove_table(f"/proc/{pid}/ns/net", dns.table_name(run)):
                done.append(f"the table {dns.table_name(run)} in the namespace of process {pid}")
        except OSError as error:
            failures.append(f"the table {dns.table_name(run)} in the namespace of process {pid}: {error}")
    try:
        sink = socket.if_nametoindex(sink_name(run))
    except OSError:
        sink = 0
    for interface_index, interface in list_interfaces().items():
        try:
            done += [f"a filter on {interface.name}" for _ in range(_drop_filters(interface_index, sink) if sink else 0)]
            if _has_netem(interface.name, run):
                netem.remove_qdisc(interface.name, netem.root_handle(run))
                done.append(f"netem on {interface.name}")
        except OSError as error:
            failures.append(f"filters and queues of {interface.name}: {error}")
    if sink:
        remove_sink(sink_name(run))
        done.append(f"the interface {sink_name(run)}")
    return done, failures


def _has_netem(port: str, run: str) -> bool:
    try:
        return netem.is_installed(port, run)
    except FileNotFoundError:  # tc is not installed, so the run cannot have added netem
        return False


def _drop_filters(interface_index: int, sink: int) -> int:
    """Remove the filters on this interface that redirect to the sink, and return their number."""
    try:
        filters = netlink_dump(GET_FILTER, struct.pack("=BBHiIII", 0, 0, 0, interface_index, 0, EGRESS, 0))
    except OSError as error:
        if error.errno in (errno.EINVAL, errno.ENODEV, errno.ENOENT):  # it has no qdisc for filters
            return 0
        raise
    our_filters = set()
    for header, attrs in filters:
        # Decode what `add_redirect_filter` encoded: the filter's options (2), its first action (1), that action's options
        # (2), and the mirred parameters (2). Their last field is the interface to which the filter redirects.
        (info,) = struct.unpack_from("=I", header, 16)
        actions_attribute = egress_intercept.BPF_ACTIONS if attrs.get(1, b"") == b"bpf\0" else U32_ACTIONS
        action = parse_attributes(parse_attributes(attrs.get(2, b"")).get(actions_attribute, b"")).get(1, b"")
        mirred = parse_attributes(parse_attributes(action).get(2, b"")).get(2, b"")
        if len(mirred) >= 28 and struct.unpack_from("=I", mirred, 24)[0] == sink:
            our_filters.add((info >> 16, socket.ntohs(info & 0xFFFF)))
    for preference, protocol in our_filters:
        drop_filter(interface_index, preference, next(size for size, value in PROTOCOL.items() if value == protocol))
    return len(our_filters)
