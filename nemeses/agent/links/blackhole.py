"""Blocks links without nft: a policy routing rule in the receiver's namespace drops everything from a source address.

nft or Linux's bridge family may be missing, but policy routing is always there. The sender sees no error, and established TCP connections
stall and resume, as on a real network.

The rule that looks up local addresses normally comes first and would accept the packets, so it is moved behind ours (from preference 0 to
10). The rules have no lease: the agent or its watchdog removes them, and they disappear with the namespace.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import os
import socket
import struct
from collections.abc import Iterable, Mapping, Sequence

from ..network.netns import in_netns, try_in_new_netns
from ..network.nft import AddressPair, normalize_address
from ..network.policy_rules import BLACKHOLE, LOCAL_TABLE, TO_TABLE, Rule, Rules, list_rules
from ..network.ports import list_addresses
from ..undo.changes import UNDO_FUNCTIONS

KIND = "blackhole"  # in the ledger; the key is the receiver's network namespace, and the data its blocked sources
BLOCK_PREFERENCE, LOCAL_PREFERENCE, TRIAL_PREFERENCE = 5, 10, 40000  # rule preferences; lower numbers are evaluated first
NONLOCAL_BIND_PATHS = {socket.AF_INET: "/proc/sys/net/ipv4/ip_nonlocal_bind", socket.AF_INET6: "/proc/sys/net/ipv6/ip_nonlocal_bind"}
ETH_ALL, DATAGRAM_BYTES = 0x0003, 60
IP, OUTGOING = (0x0800, 0x86DD), 4


def _family(address: str) -> int:
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def is_local_address(address: str) -> bool:
    """Return True if the address belongs to this host, that is, if a socket can be bound to it."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        with open(NONLOCAL_BIND_PATHS[family]) as file:
            if file.read().strip() == "1":
                return False  # any address can be bound here, so it proves nothing
    except OSError:
        pass
    with socket.socket(family, socket.SOCK_DGRAM) as probe_socket:
        try:
            probe_socket.bind((address, 0))
        except OSError:
            return False
    return True


def remove_rule(netns: str, source: str) -> None:
    """Remove the rule that blocks a source address."""
    with in_netns(netns), Rules() as rules:
        rules.delete(_family(source), BLOCK_PREFERENCE, BLACKHOLE, source)


def _add_rule(netns: str, source: str) -> None:
    family = _family(source)
    with in_netns(netns), Rules() as rules:
        # Add the new local lookup before deleting the old one, so that there is never a moment without one.
        rules.add(family, LOCAL_PREFERENCE, TO_TABLE, table=LOCAL_TABLE)
        rules.delete(family, 0, TO_TABLE, table=LOCAL_TABLE)
        rules.add(family, BLOCK_PREFERENCE, BLACKHOLE, source)


def restore_order(netns: str) -> None:
    """Move the lookup of local addresses back to the front. Call this once the last of our rules is gone."""
    with in_netns(netns), Rules() as rules:
        for family in _reordered_families(list_rules()):  # a kernel without IPv6 refuses any rule of that family
            rules.add(family, 0, TO_TABLE, table=LOCAL_TABLE)
            rules.delete(family, LOCAL_PREFERENCE, TO_TABLE, table=LOCAL_TABLE)


def _reordered_families(rules: list[Rule]) -> set[int]:
    """Return the address families whose lookup of local addresses has been moved behind our rules."""
    return {rule.family for rule in rules if rule.priority == LOCAL_PREFERENCE and rule.table == LOCAL_TABLE}


def _undo(netns: str, sources: list[str]) -> None:
    with contextlib.suppress(FileNotFoundError):  # the namespace is gone, and its rules with it
        for source in sources:
            remove_rule(netns, source)
        restore_order(netns)


UNDO_FUNCTIONS[KIND] = _undo


def remove_leftover_rules(netns: str, blocked_by_others: Iterable[AddressPair]) -> list[str]:
    """Remove a dead run's rules from a namespace, except those that other runs need. Return their sources, or raise OSError.

    Rules do not carry a run id. Ours are recognised by their preference, and by the lookup of local addresses being behind them.
    """
    try:
        with in_netns(netns):
            rules, local_addresses = list_rules(), list_addresses()
    except OSError:  # no such namespace, or no policy rules: then there are none of ours
        return []
    reordered = _reordered_families(rules)
    blocked_sources = {
        rule.source
        for rule in rules
        if rule.priority == BLOCK_PREFERENCE and rule.action == BLACKHOLE and rule.source and rule.family in reordered
    }
    needed = {source for source, destination in blocked_by_others if destination in local_addresses}
    for source in blocked_sources - needed:
        remove_rule(netns, source)
    if blocked_sources and not blocked_sources & needed:
        restore_order(netns)
    return sorted(blocked_sources - needed)


def rules_unavailable_reason() -> str:
    """Try out a rule in a new network namespace. Return "" if it works, otherwise the reason."""
    reason = try_in_new_netns(lambda: _add_rule("", "198.18.0.1"))
    return reason and f"policy rules in a network namespace: {reason}"


def host_rules_unavailable_reason() -> str:
    """Try out a rule in the current namespace, for an address reserved for documentation. Return "" if it works, otherwise the reason."""
    try:
        with Rules() as rules:
            rules.add(socket.AF_INET, TRIAL_PREFERENCE, BLACKHOLE, "192.0.2.1")
            rules.delete(socket.AF_INET, TRIAL_PREFERENCE, BLACKHOLE, "192.0.2.1")
    except OSError as error:
        return f"policy rules: {os.strerror(error.errno or 1)}"
    return ""


class BlackholeRules:
    """Blocks address pairs with policy rules. It has the same interface as BridgeTable.

    `connections` is given only on an ssh host, where the receiver's namespace is our own (""). It lists the harness's ssh connections.
    Their peers cannot be blocked, because a rule for the address would block the connection too.
    """

    mechanism = "blackhole policy rules at the receiver"

    def __init__(self, connections: Sequence[Sequence[object]] | None = None) -> None:
        self.on_host = connections is not None
        self._protected_peers: set[str] = set()  # the remote address of each ssh connection
        self.protect(connections or ())
        self._pairs: dict[AddressPair, str] = {}  # blocked pair -> the receiver's namespace
        self._counters: dict[str, ArrivalCounter] = {}

    def protect(self, connections: Iterable[Sequence[object]]) -> None:
        """Protect more ssh connections, each given as (client address, port, server address, port)."""
        for client, server in ((normalize_address(str(each[0])), normalize_address(str(each[2]))) for each in connections):
            # Protect whichever end is not this host.
            self._protected_peers |= {client} if is_local_address(server) else {server} if is_local_address(client) else set()

    def refusal_reason(self, source: str) -> str:
        """Return why this source cannot be blocked, or "" if it can."""
        return f"without nft, the harness's own connection to {source} would be blocked too" if source in self._protected_peers else ""

    def set_blocked(self, pairs: Iterable[AddressPair], netns_of: Mapping[str, str], blocked_by_others: Iterable[AddressPair] = ()) -> None:
        """Replace the set of blocked pairs. This is not atomic; each receiver takes about 1 ms.

        `netns_of` maps each address to the namespace of its node. Rules that other runs need for their own blocked pairs are kept.
        """
        rules_of_others = {(netns_of.get(destination, ""), source) for source, destination in blocked_by_others}
        netns_by_pair = {pair: netns_of.get(pair[1], "") for pair in pairs}
        missing = [pair for pair, netns in netns_by_pair.items() if not netns and not self.on_host]
        if missing:
            raise OSError(errno.ENOENT, f"{missing[0][1]} has no network namespace for the rule")
        # A node that is down has no namespace. Its links are blocked again when it is back.
        netns_by_pair = {pair: netns for pair, netns in netns_by_pair.items() if not netns or os.path.exists(netns)}
        # A rule covers one source in one namespace, so several pairs may share it. Remove it only when no pair of any run
        # needs it.
        for pair, netns in self._pairs.items():
            still_needed = (netns, pair[0]) in rules_of_others or any(w[0] == pair[0] and n == netns for w, n in netns_by_pair.items())
            if netns_by_pair.get(pair) != netns and not still_needed:
                with contextlib.suppress(FileNotFoundError):  # the namespace is gone, and the rule with it
                    remove_rule(netns, pair[0])
        for netns, source in {(netns, source) for (source, _), netns in netns_by_pair.items()}:
            _add_rule(netns, source)
        # Restore the original order in the namespaces that have no rule left.
        for netns in set(self._pairs.values()) - set(netns_by_pair.values()) - {netns for netns, _ in rules_of_others}:
            with contextlib.suppress(FileNotFoundError):
                restore_order(netns)
        if set(netns_by_pair) != set(self._pairs):
            self._listen(netns_by_pair)
        for counter in self._counters.values():
            counter.reset()
        self._pairs = netns_by_pair

    def _listen(self, netns_by_pair: dict[AddressPair, str]) -> None:
        """Start new counters for the blocked pairs, one in each receiver's namespace."""
        for counter in self._counters.values():
            counter.close()
        by_netns: dict[str, set[AddressPair]] = {}
        for pair, netns in netns_by_pair.items():
            by_netns.setdefault(netns, set()).add(pair)
        self._counters = {netns: ArrivalCounter(netns, pairs) for netns, pairs in by_netns.items()}

    def counts(self) -> dict[AddressPair, int]:
        """Return the number of frames for each blocked pair since the last `set_blocked`, counted before they are dropped."""
        counts = dict.fromkeys(self._pairs, 0)
        for counter in self._counters.values():
            counts.update(counter.drain())
        return counts

    def installed(self, pairs: set[AddressPair]) -> set[AddressPair]:
        """Return those of the pairs whose rules Linux has acknowledged."""
        return pairs & set(self._pairs)

    def remove(self) -> None:
        """Remove all rules."""
        self.set_blocked((), {})


class ArrivalCounter:
    """Counts the frames of blocked pairs that arrive in one namespace. Its packet socket sees them before routing drops them."""

    def __init__(self, netns: str, pairs: set[AddressPair]) -> None:
        self._counts: dict[AddressPair, int] = {}
        self._pairs = pairs
        with in_netns(netns):
            self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(ETH_ALL))
        program = _source_filter(sorted({source for source, _ in pairs}))
        code = b"".join(struct.pack("HBBI", *step) for step in program)
        buffer = ctypes.create_string_buffer(code, len(code))
        self._socket.setsockopt(socket.SOL_SOCKET, 26, struct.pack("HxxxxxxP", len(program), ctypes.addressof(buffer)))  # SO_ATTACH_FILTER
        self._socket.setblocking(False)

    def drain(self) -> dict[AddressPair, int]:
        """Read the waiting frames, and return the counts so far."""
        while True:
            try:
                data, address = self._socket.recvfrom(64)
            except OSError:
                break
            # The address of a packet socket is (interface, EtherType, packet type, ...).
            if address[2] != OUTGOING and address[1] in IP:  # frames from before the filter was attached are checked here
                pair = _addresses(data)
                if pair in self._pairs:
                    self._counts[pair] = self._counts.get(pair, 0) + 1
        return self._counts

    def reset(self) -> None:
        """Forget the frames that `drain` has returned, so that none is counted twice."""
        self._counts = {}

    def close(self) -> None:
        """Stop counting."""
        self._socket.close()


def _addresses(data: bytes) -> tuple[str, str]:
    """Return the source and destination address in an IPv4 or IPv6 header."""
    if data[0] >> 4 == 6:
        return normalize_address(socket.inet_ntop(socket.AF_INET6, data[8:24])), normalize_address(
            socket.inet_ntop(socket.AF_INET6, data[24:40])
        )
    return socket.inet_ntop(socket.AF_INET, data[12:16]), socket.inet_ntop(socket.AF_INET, data[16:20])


def _source_filter(sources: list[str]) -> list[tuple[int, int, int, int]]:
    """Return a classic BPF program that accepts the headers of packets from these sources.

    IPv6 addresses are matched by their last four bytes only; the rest is compared later.
    """
    words = [(":" in source, struct.unpack(">I", socket.inet_pton(_family(source), source)[-4:])[0]) for source in sources]
    ipv4_words, ipv6_words = [word for is_ipv6, word in words if not is_ipv6], [word for is_ipv6, word in words if is_ipv6]
    load, equal, ret = 0x20, 0x15, 0x06
    # A step is (opcode, steps to skip if true, steps to skip if false, operand). Branch on the IP version, then compare
    # the source with each address. A match jumps to the last step, which accepts.
    steps = [(0x30, 0, 0, 0), (0x54, 0, 0, 0xF0), (equal, 0, 1 + len(ipv4_words) + 1, 0x40)]
    # The three steps above load the first byte, keep its high four bits, and skip to the IPv6 part unless they are 4. The
    # IPv4 source is at byte 12. A match skips the remaining comparisons, a reject, the IPv6 part (a load and its
    # comparisons), and the last reject.
    steps += [(load, 0, 0, 12)] + [
        (equal, len(ipv4_words) - 1 - i + 1 + 1 + len(ipv6_words) + 1, 0, word) for i, word in enumerate(ipv4_words)
    ]
    steps += [(ret, 0, 0, 0)]
    # The IPv6 source is in bytes 8 to 23.
    steps += [(load, 0, 0, 20)] + [(equal, len(ipv6_words) - 1 - i + 1, 0, word) for i, word in enumerate(ipv6_words)]
    return [*steps, (ret, 0, 0, 0), (ret, 0, 0, DATAGRAM_BYTES)]
