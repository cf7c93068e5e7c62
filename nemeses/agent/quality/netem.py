"""Degrades links with Linux's netem, on our end of the receiver's veth pair.

Where it is available, netem is the most accurate and cheapest mechanism. It is put on the receiver's side, because a queue on the sender's
own interface would tell the sender's TCP about each loss. An htb qdisc gives each pair its own class, which for one pair also takes
the sender's other frames. It leaves other senders alone. This
needs the tc program, and a port on which nobody else has installed a qdisc.

Each effect is tried out before any node is touched (`netem_preflight.py`), and measured on each link. If Linux refuses any queue of a port,
all of that port's queues are removed and `netem_fallback.py` switches to another mechanism.
"""

from __future__ import annotations

import contextlib
import json
import math
import shutil
import subprocess
import zlib
from collections.abc import Iterable
from typing import Any

from ..busy import scale_timeout
from ..network.nft import AddressPair
from ..network.patterns import LINK_UPKEEP, NEIGHBOUR_DISCOVERY, Pattern, compile_patterns, match_address, match_mac
from ..undo.changes import UNDO_FUNCTIONS
from ..undo.ledger import Ledger
from .quality import MAX_QUEUE_S, Quality
from .userspace import DegradedLink, select_default_pairs

FIRST_HANDLE, FIRST_DEFAULT_PREFERENCE = 0x5B00, 30_000
DISCOVERY_PREFERENCE = 1  # the filters for pairs follow it
UNLIMITED = "100gbit"
PortId = tuple[str, int]  # a port's name and index, since another port may reuse the name
LIMIT_PACKETS = 10_000  # netem's default of 1000 is too few for a long delay
FULL_FRAME_BITS = 1514 * 8
TC_TIMEOUT_S = 5.0


def _run_tc(lines: list[str]) -> None:
    """Run tc commands in one batch. Raise OSError with tc's message on failure."""
    program = shutil.which("tc") or shutil.which("tc", path="/usr/sbin:/sbin")
    if program is None:
        raise OSError("the program tc is not installed")
    try:
        result = subprocess.run(
            [program, "-batch", "-"], input="\n".join(lines) + "\n", capture_output=True, text=True, timeout=scale_timeout(TC_TIMEOUT_S)
        )
    except subprocess.TimeoutExpired:
        raise OSError(f"tc timed out after {scale_timeout(TC_TIMEOUT_S):g} s") from None
    if result.returncode:
        raise OSError(f"tc: {' '.join(result.stderr.split())[:300]}")


def _list_qdiscs(port: str) -> list[dict[str, Any]]:
    program = shutil.which("tc") or shutil.which("tc", path="/usr/sbin:/sbin") or "tc"
    try:
        result = subprocess.run(
            [program, "-s", "-j", "qdisc", "show", "dev", port], capture_output=True, text=True, timeout=scale_timeout(TC_TIMEOUT_S)
        )
    except subprocess.TimeoutExpired:
        raise OSError(f"tc timed out after {scale_timeout(TC_TIMEOUT_S):g} s") from None
    qdiscs: list[dict[str, Any]] = json.loads(result.stdout or "[]") if not result.returncode else []
    return qdiscs


def root_handle(run: str) -> str:
    """Return the handle of a run's root qdisc, by which the run recognises it."""
    return f"{FIRST_HANDLE + zlib.crc32(run.encode()) % 256:x}:"


def is_installed(port: str, run: str) -> bool:
    """Return True if the run's qdisc is installed on the port."""
    return any(each.get("handle") == root_handle(run) for each in _list_qdiscs(port))


def compute_queue_limit(quality: Quality) -> int:
    """Return how many packets netem may hold. With a rate, that is MAX_QUEUE_S of full frames, plus those that are being delayed."""
    if not quality.rate_kbit:
        return LIMIT_PACKETS
    held_s = MAX_QUEUE_S + (quality.delay_ms + quality.jitter_ms) / 1e3
    return math.ceil(quality.rate_kbit * 1e3 * held_s / FULL_FRAME_BITS)


def netem_arguments(quality: Quality) -> str:
    """Return the netem arguments for a quality. Correlated loss becomes a two-state chain, because netem's correlation changes the mean."""
    arguments = f"limit {compute_queue_limit(quality)}"
    if quality.delay_ms or quality.jitter_ms:
        arguments += f" delay {quality.delay_ms:g}ms" + (f" {quality.jitter_ms:g}ms" if quality.jitter_ms else "")
    if quality.loss and quality.correlation and quality.loss < 1:
        # The chain spends enter / (enter + leave) of its time in the lossy state, which equals `quality.loss`.
        enter_loss, leave_loss = quality.loss * (1 - quality.correlation), (1 - quality.loss) * (1 - quality.correlation)
        arguments += f" loss gemodel {enter_loss * 100:g}% {leave_loss * 100:g}%"
    elif quality.loss:
        arguments += f" loss {quality.loss * 100:g}%"
    for name in ("duplicate", "corrupt"):
        if chance := getattr(quality, name):
            arguments += f" {name} {chance * 100:g}%"
    if quality.reorder and quality.delay_ms:
        arguments += f" reorder {quality.reorder * 100:g}%"
    return arguments + (f" rate {quality.rate_kbit:g}kbit" if quality.rate_kbit else "")


def pair_commands(port: str, root: str, class_number: int, pair: AddressPair, quality: Quality) -> list[str]:
    """Return the tc commands that create one pair's class, queue and filter on a port."""
    source, destination = pair
    protocol, match, prefix_length = ("ipv6", "ip6", 128) if ":" in source else ("ip", "ip", 32)
    class_id = f"{root}{class_number:x}"
    return [
        f"class add dev {port} parent {root} classid {class_id} htb rate {UNLIMITED} quantum 60000",
        f"qdisc add dev {port} parent {class_id} netem {netem_arguments(quality)}",
        f"filter add dev {port} parent {root} protocol {protocol} prio {DISCOVERY_PREFERENCE + class_number} u32"
        f" match {match} src {source}/{prefix_length} match {match} dst {destination}/{prefix_length} flowid {class_id}",
    ]


def format_default_filter(port: str, root: str, class_number: int, mac: bytes, addresses: Iterable[str]) -> str:
    """Return the tc command that puts a sender's other frames into a class. It comes after all filters for pairs."""
    senders = [match_mac(mac, True), *(match_address(address, True) for address in addresses)]
    preference = FIRST_DEFAULT_PREFERENCE + class_number
    return f"filter add dev {port} parent {root} prio {preference} {_format_match(senders, LINK_UPKEEP)} flowid {root}{class_number:x}"


def format_discovery_filter(port: str, root: str) -> str:
    """Return the tc command that lets neighbour discovery skip the queues, as ARP does. htb sends what is given its own handle directly."""
    return f"filter add dev {port} parent {root} prio {DISCOVERY_PREFERENCE} {_format_match([NEIGHBOUR_DISCOVERY], ())} flowid {root}"


def _format_match(wanted: Iterable[Pattern], ignored: Iterable[Pattern]) -> str:
    steps = compile_patterns(wanted, ignored, 0xFFFFFFFF)
    bytecode = ",".join([str(len(steps)), *(" ".join(map(str, step)) for step in steps)])
    return f'protocol all bpf bytecode "{bytecode}"'


def remove_qdisc(port: str, root: str) -> None:
    """Remove the port's root qdisc if it is ours."""
    if not any(each.get("handle") == root for each in _list_qdiscs(port)):
        return
    with contextlib.suppress(OSError):
        _run_tc([f"qdisc del dev {port} root"])
    if any(each.get("handle") == root for each in _list_qdiscs(port)):
        raise OSError(f"netem is still on {port}")


UNDO_FUNCTIONS["netem"] = remove_qdisc


class Netem:
    """The netem mechanism for nodes on a bridge."""

    mechanism = "netem on the receiver's port"
    by_port = True

    def __init__(self, run: str, ledger: Ledger) -> None:
        self._root, self._ledger = root_handle(run), ledger
        self._ports: dict[PortId, dict[AddressPair, DegradedLink]] = {}
        self._earlier_counts: dict[AddressPair, dict[str, int]] = {}  # counts of queues that were replaced when another pair changed

    def set_degraded(self, degraded: dict[AddressPair, DegradedLink]) -> None:
        """Replace the set of degraded pairs, leaving ports whose pairs are unchanged alone.

        Raise OSError on failure. The refused port then has none of our queues, and other ports may already have their new ones.
        """
        wanted: dict[PortId, dict[AddressPair, DegradedLink]] = {}
        for pair, each in degraded.items():
            wanted.setdefault((each.destination.name, each.destination.number), {})[pair] = each._replace(macs=())
        # A port whose pairs have changed is rebuilt from scratch. That resets its counters, so save them first.
        stale = [port for port, pairs in self._ports.items() if wanted.get(port) != pairs]
        if stale:
            counted = self.counts()
            self._earlier_counts.update({pair: counted[pair] for port in stale for pair in self._ports[port]})
        self._earlier_counts = {pair: counts for pair, counts in self._earlier_counts.items() if pair in degraded}
        for port in stale:
            self._clear(port)
        for port in wanted.keys() - self._ports.keys():
            self._install_port(port, wanted[port])

    def _install_port(self, port: PortId, pairs: dict[AddressPair, DegradedLink]) -> None:
        """Create all of a port's queues, or none."""
        name = port[0]
        self._ledger.record_change("netem", name, self._root)
        remove_qdisc(name, self._root)
        lines = [f"qdisc add dev {name} root handle {self._root} htb", format_discovery_filter(name, self._root)]
        defaults = select_default_pairs(pairs)
        for number, (pair, link) in enumerate(sorted(pairs.items()), 1):
            lines += pair_commands(name, self._root, number, pair, link.quality)
            if pair in defaults:
                addresses = sorted({source for (source, _), each in pairs.items() if each.source == link.source})
                lines.append(format_default_filter(name, self._root, number, link.source.mac, addresses))
        try:
            _run_tc(lines)
        except OSError:  # tc stops at the first refused line, after carrying out those before it
            self._clear(port)
            raise
        self._ports[port] = pairs

    def _clear(self, port: PortId) -> None:
        self._ports.pop(port, None)
        remove_qdisc(port[0], self._root)
        self._ledger.record_undone("netem", port[0])

    def set_blocked(self, pairs: Iterable[AddressPair]) -> None:
        """Do nothing: blocked packets are dropped before they reach our queue."""

    def tick(self) -> None:
        """Do nothing: queues have no leases."""

    def counts(self) -> dict[AddressPair, dict[str, int]]:
        """Return netem's packet counters for each pair. Those of corrupted, duplicated and reordered packets are estimates."""
        counts_by_pair = dict(self._earlier_counts)
        for (port, _), pairs in self._ports.items():
            qdiscs = {qdisc.get("parent"): qdisc for qdisc in _list_qdiscs(port) if qdisc.get("kind") == "netem"}
            # `_install_port` numbered the classes in this same order.
            for number, (pair, (quality, *_)) in enumerate(sorted(pairs.items()), 1):
                qdisc = qdiscs.get(f"{self._root}{number:x}", {})
                passed, lost = int(qdisc.get("packets", 0)), int(qdisc.get("drops", 0))
                counts = {"seen": passed + lost, "lost": lost, "delayed": passed if quality.delay_ms or quality.jitter_ms else 0}
                counts["limited"] = passed if quality.rate_kbit else 0
                counts["overflowed"] = 0 if quality.loss else lost  # netem has one counter for both kinds of drop
                for name, chance in (("duplicated", "duplicate"), ("corrupted", "corrupt"), ("reordered", "reorder")):
                    counts[name] = int(passed * getattr(quality, chance))
                counts_by_pair[pair] = {name: number + self._earlier_counts.get(pair, {}).get(name, 0) for name, number in counts.items()}
        return counts_by_pair
