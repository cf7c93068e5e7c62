"""Intercepts outgoing packets on an ssh host, by redirecting those for a peer to a sink interface.

The sink discards the packets, but our forwarder (`forwarder.py`) reads them there and sends degraded copies. A redirected packet counts as
sent, unlike a dropped one, so the sender's TCP is not told about losses. The host's own queues and its other traffic are unaffected.

If possible, this uses nft's egress hook (Linux 5.16), with set elements that have a lease: they expire unless they are renewed. Otherwise
it uses tc filters, which are recorded in the ledger.

Some packets are never redirected: the harness's ssh connections (of all hosts, in both directions), neighbour discovery, and packets with
the mark `BYPASS_MARK`. Those are the forwarder's own frames, and the probes that must not be degraded.
"""

from __future__ import annotations

import contextlib
import struct
from collections.abc import Collection, Iterable, Mapping
from typing import Any

from ..links.receiver_table import SshConnection, parse_connection, protect_commands
from ..network.nft import AddressPair, NftError, format_timeout, run_nft
from ..network.packet_sockets import BYPASS_MARK, pack_address
from ..network.ports import Port
from ..undo.changes import UNDO_FUNCTIONS
from ..undo.ledger import Ledger
from .tc_intercept import BPF_ACTIONS as BPF_ACTIONS
from .tc_intercept import BPF_LENGTH as BPF_LENGTH
from .tc_intercept import BPF_PROGRAM as BPF_PROGRAM
from .tc_intercept import TcInterceptor, add_bpf_filter, make_sink, sink_name

TRIAL_PAIR = ("192.0.2.1", "192.0.2.2")  # reserved for documentation, so intercepting them affects nobody
LOOPBACK = Port("lo", 1, b"")
BPF_LD_WORD, BPF_LD_BYTE, BPF_LD_HEADER_LENGTH, BPF_LD_WORD_INDEXED, BPF_JEQ, BPF_RET = 0x20, 0x30, 0xB1, 0x40, 0x15, 0x06  # classic BPF
SKB_MARK = 0x100000000 - 0x1000 + 20  # SKF_AD_OFF + SKF_AD_MARK: loading from this offset gives the packet's mark
SETS = """table netdev {name} {{
  set keep4 {{ type ipv4_addr . inet_service . ipv4_addr . inet_service; }}
  set keep6 {{ type ipv6_addr . inet_service . ipv6_addr . inet_service; }}
  set held4 {{ type ipv4_addr . ipv4_addr; flags timeout; }}
  set held6 {{ type ipv6_addr . ipv6_addr; flags timeout; }}
}}
"""
CHAIN = """table netdev {name} {{
  chain out{number} {{
    type filter hook egress device "{interface}" priority 0; policy accept;
    meta mark {mark} accept
    ip saddr . tcp sport . ip daddr . tcp dport @keep4 accept
    ip6 saddr . tcp sport . ip6 daddr . tcp dport @keep6 accept
    icmpv6 type {{ nd-neighbor-solicit, nd-neighbor-advert }} accept
    ip saddr . ip daddr @held4 {verdict}
    ip6 saddr . ip6 daddr @held6 {verdict}
  }}
}}
"""


def table_name(run: str) -> str:
    """Return the name of a run's table."""
    return f"splitbrain_{run}_out"


def remove_table(name: str, undo_data: Any = None) -> None:
    """Delete our table if it exists. Raise OSError if it cannot be deleted."""
    try:
        run_nft(["delete", "table", "netdev", name])
    except NftError as error:
        if "No such file" not in str(error) and "not installed" not in str(error):
            raise OSError(str(error)) from None


UNDO_FUNCTIONS["egress"] = remove_table


class NftEgressInterceptor:
    """Intercepts outgoing packets with one run's nft table and sink on this host. Both are created on first use."""

    name = "nft on egress"
    by_mac = False
    kind, verdict = "bridge", 'fwd to "{sink}"'  # the sink's interface type, and the nft statement that sends packets there

    def __init__(self, run: str, lease_s: float, ledger: Ledger, protected: list[SshConnection]) -> None:
        self.table, self.lease_s, self._ledger, self._protected = table_name(run), lease_s, ledger, protected
        self._sink, self.sink = sink_name(run), 0
        self._ports: set[int] = set()

    @property
    def changes(self) -> list[tuple[str, str, Any]]:
        """The ledger records (kind, key, undo data) of what is installed, to be undone in reverse order."""
        return [("sink", self._sink, None), ("egress", self.table, None)] if self.sink else []

    def set_intercepted(self, pairs: Mapping[AddressPair, Port], ports: Collection[tuple[Port, Port]] = ()) -> None:
        """Replace the set of intercepted pairs in one transaction, which also renews their leases. Raise OSError on failure."""
        if not pairs:
            self._remove()
            return
        script = ""
        if not self.sink:
            for kind, key, undo_data in (("sink", self._sink, None), ("egress", self.table, None)):
                self._ledger.record_change(kind, key, undo_data)
            self.sink = make_sink(self._sink, self.kind)
            script = SETS.format(name=self.table)
        verdict = self.verdict.format(sink=self._sink)
        for port in {port.number: port for port in pairs.values() if port.number not in self._ports}.values():
            script += CHAIN.format(name=self.table, number=port.number, interface=port.name, mark=BYPASS_MARK, verdict=verdict)
        script += "".join(f"flush set netdev {self.table} {name}\n" for name in ("keep4", "keep6", "held4", "held6"))
        script += protect_commands("netdev", self.table, [parse_connection(each) for each in self._protected])
        for name, ip_version in (("held4", 4), ("held6", 6)):
            items = [f"{a} . {b} {format_timeout(self.lease_s)}" for a, b in sorted(pairs) if (":" in a) == (ip_version == 6)]
            script += f"add element netdev {self.table} {name} {{ {', '.join(items)} }}\n" if items else ""
        try:
            run_nft(["-f", "-"], script)
        except NftError as error:
            with contextlib.suppress(OSError):
                self._remove()
            raise OSError(str(error)) from None
        self._ports |= {port.number for port in pairs.values()}

    def _remove(self) -> None:
        for kind, key, undo_data in reversed(self.changes):
            UNDO_FUNCTIONS[kind](key, undo_data)
            self._ledger.record_undone(kind, key)
        self.sink, self._ports = 0, set()


class TcEgressInterceptor(TcInterceptor):
    """Intercepts outgoing packets with tc filters, which have no lease."""

    name = "tc filters on egress"

    def __init__(self, run: str, ledger: Ledger, protected: list[SshConnection]) -> None:
        super().__init__(run, ledger)
        self._protected = protected

    @property
    def sink(self) -> int:  # type: ignore[override]
        """The index of the interface to which packets are redirected."""
        return self._sink_index

    def _redirect(self, index: int, preference: int, source: bytes, destination: bytes) -> None:
        """Add one BPF filter for the pair. It includes the exceptions, so that they need no filters of their own."""
        program = pair_filter(source, destination, [parse_connection(each) for each in self._protected])
        add_bpf_filter(program, index, preference, len(source), self._sink_index)


def pair_filter(source: bytes, destination: bytes, protected: Iterable[tuple[str, int, str, int]]) -> bytes:
    """Return a classic BPF program that matches packets from `source` to `destination`, except those of the protected connections."""
    is_ipv6 = len(source) == 16
    ends = [((pack_address(a), m), (pack_address(b), n)) for a, m, b, n in protected]
    # For each protected connection in this direction, the first word of its TCP header: source port, then destination port.
    port_words = [m << 16 | n for one, other in ends for (a, m), (b, n) in ((one, other), (other, one)) if (a, b) == (source, destination)]
    # A step is (opcode, label to jump to if true, label if false, operand); "" means the next step. First exclude marked packets.
    steps: list[tuple[int, str, str, int]] = [(BPF_LD_WORD, "", "", SKB_MARK), (BPF_JEQ, "no", "", BYPASS_MARK)]
    # Compare both addresses word by word. Offsets count from the start of the Ethernet frame.
    for offset, address in ((22 if is_ipv6 else 26, source), (38 if is_ipv6 else 30, destination)):
        for i in range(0, len(address), 4):
            steps += [(BPF_LD_WORD, "", "", offset + i), (BPF_JEQ, "", "no", int.from_bytes(address[i : i + 4], "big"))]
    if is_ipv6:  # do not match ICMPv6 (58) neighbour solicitations (135) and advertisements (136)
        steps += [
            (BPF_LD_BYTE, "", "", 20),
            (BPF_JEQ, "", "tcp", 58),
            (BPF_LD_BYTE, "", "", 54),
            (BPF_JEQ, "no", "", 135),
            (BPF_JEQ, "no", "yes", 136),
        ]
    # Anything but TCP (protocol 6) matches. For TCP, load the ports, which in IPv4 follow a header of variable length.
    tcp_step = len(steps)
    steps += [(BPF_LD_BYTE, "", "", 20 if is_ipv6 else 23), (BPF_JEQ, "", "yes", 6)]
    steps += [(BPF_LD_WORD, "", "", 54)] if is_ipv6 else [(BPF_LD_HEADER_LENGTH, "", "", 14), (BPF_LD_WORD_INDEXED, "", "", 14)]
    steps += [(BPF_JEQ, "no", "", each) for each in port_words]
    labels = {"tcp": tcp_step, "yes": len(steps), "no": len(steps) + 1}
    steps += [(BPF_RET, "", "", 0xFFFFFFFF), (BPF_RET, "", "", 0)]
    # Turn each label into the number of steps to skip, counted from the step after the jump.
    return b"".join(
        struct.pack("HBBI", code, *(labels[label] - next_step if label else 0 for label in (yes, no)), value)
        for next_step, (code, yes, no, value) in enumerate(steps, 1)
    )


def choose_interceptor(
    run: str, lease_s: float, ledger: Ledger, protected: list[SshConnection]
) -> tuple[NftEgressInterceptor | TcEgressInterceptor | None, str]:
    """Return (the first interceptor that works on this host or None, why the better ones do not work or "")."""
    errors: list[str] = []
    interceptors = (NftEgressInterceptor(run, lease_s, ledger, protected), TcEgressInterceptor(run, ledger, protected))
    for interceptor in interceptors:
        try:
            interceptor.set_intercepted({TRIAL_PAIR: LOOPBACK})
            interceptor.set_intercepted({})
            return interceptor, "; ".join(errors)
        except OSError as error:
            errors.append(f"{interceptor.name}: {error.strerror or error}")
            with contextlib.suppress(OSError):
                interceptor.set_intercepted({})
    return None, "; ".join(errors)
