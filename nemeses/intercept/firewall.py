"""The relay's nftables tables: one in each container's network namespace, and one in the host's.

Each table has the flag `owner` (Linux 5.13), which ties it to our netlink socket: when this process dies, the table goes with it. That is
why libnftables is called in this process, and not through the nft program. Where the library would crash on the host's own sets, it
works on a copy of the table.

A container's table redirects connections from the project's other containers to the relay, and blocks connections to the outside. The
host's table blocks them too, which covers the moment between a container's restart and its new table. A pod's table redirects
the pod's own calls instead (pods.py).
"""

from __future__ import annotations

import contextlib
import ctypes
import ipaddress
import json
from collections.abc import Collection, Iterable, Mapping
from typing import Any

from ..agent.errors import Refused
from ..agent.network.netns import in_netns
from ..agent.network.nft import CRASH_REASON, crashes_here
from ..agent.network.table_mirror import TableMirror

JSON_OUTPUT = 1 << 4
MAX_ATTEMPTS = 1024
RELAY_MARK = 0x5B0000  # of the relay's own sockets in a pod
PROBE_PORT = 9  # the relay's connections to it never leave the pod
FAMILIES = (("ip", 4), ("ip6", 6))


class Table:
    """An owned table in one network namespace ("" for our own).

    `verdict` is what happens to a connection to the outside: "reject", "drop", or "" to allow all.
    """

    def __init__(self, netns: str, name: str, verdict: str) -> None:
        self._library = library = ctypes.CDLL("libnftables.so.1")
        library.nft_ctx_new.restype = ctypes.c_void_p
        library.nft_ctx_get_output_buffer.restype = library.nft_ctx_get_error_buffer.restype = ctypes.c_char_p
        try:
            self._mirror = TableMirror(owned=True) if not netns and crashes_here() else None
        except OSError as error:
            raise Refused(f"{CRASH_REASON}, and working on a copy of the rules failed: {error}") from None
        with in_netns(self._mirror.netns if self._mirror else netns):  # the context opens its netlink socket here
            self._context = ctypes.c_void_p(library.nft_ctx_new(0))
        library.nft_ctx_buffer_output(self._context)
        library.nft_ctx_buffer_error(self._context)
        self._name, self._table = name, f"inet {name}"
        flags = "" if self._mirror else "flags owner;"
        try:
            self._run(f"create table {self._table} {{ {flags} }}")
            self._run(f"table {self._table} {{ {flags}\n{_format_rules(not netns, verdict)} }}")
        except Refused:
            self.close()
            raise

    def set_members(self, addresses: Collection[str], name: str = "members") -> None:
        """Replace the addresses of the project's containers, or with name="callees" those of `redirect_calls`."""
        self._run("".join(f"flush set {self._table} {name}{version}\n" for _, version in FAMILIES) + self._format_add(name, addresses))

    def allow(self, networks: Collection[str]) -> None:
        """Let the project connect to these addresses or networks."""
        for network in networks:  # one at a time, since nft rejects a command whose intervals overlap
            self._run(self._format_add("allowed", [network]))

    def redirect(self, port: int, relay_port: int) -> None:
        """Send the project's new connections to `port` to the relay, and reset those that already exist at their next packet."""
        self._run(
            "".join(
                f"add rule {self._table} intercept {family} saddr @members{version} tcp dport {port} redirect to :{relay_port}\n"
                f'add rule {self._table} bypassing iifname != "lo" {family} saddr @members{version} tcp dport {port} '
                "ct direction original reject with tcp reset\n"
                for family, version in FAMILIES
            )
        )

    def redirect_visitors(self, port: int, relay_port: int) -> None:
        """Send new connections to `port` to the relay, also if they come from outside the project."""
        rule = f"tcp dport {port} redirect to :{relay_port}"
        self._run("".join(f"add rule {self._table} intercept {family} daddr @members{version} {rule}\n" for family, version in FAMILIES))

    def reset_visits(self, port: int) -> None:
        """Reset the connections to `port` that are older than `redirect_visitors` at their next packet. Newer ones have another port."""
        for family, version in FAMILIES:
            visit = f'iifname != "lo" {family} daddr @members{version} tcp dport {port}'
            self._run(f"add rule {self._table} bypassing {visit} reject with tcp reset")

    def redirect_calls(self, relay_ports: Mapping[int, int]) -> None:
        """Send new connections from this namespace to the callees to the relay, and reset those that already exist at their next packet.

        `relay_ports` maps an IP version to the relay's port on loopback.
        """
        diverted = f"meta mark {RELAY_MARK} meta l4proto tcp ct direction original ct status dnat"
        lines = [f"add set {self._table} callees{version} {{ type ipv{version}_addr; }}" for _, version in FAMILIES]
        lines += [
            f"add chain {self._table} calls {{ type nat hook output priority -150; }}",
            f"add chain {self._table} old_calls {{ type filter hook output priority -10; }}",
            # If the pod's own rules send the relay's connection to a proxy, the proxy's would be intercepted again, without end.
            f"add rule {self._table} old_calls {diverted} add @diverted {{ tcp dport }} reject with tcp reset",
            f"add rule {self._table} old_calls meta mark {RELAY_MARK} ct direction original tcp dport {PROBE_PORT} drop",
        ]
        for family, version in (each for each in FAMILIES if each[1] in relay_ports):
            call = f'oifname != "lo" meta mark != {RELAY_MARK} meta l4proto tcp {family} daddr @callees{version}'
            lines += [
                f"add rule {self._table} calls {call} redirect to :{relay_ports[version]}",
                f"add rule {self._table} old_calls {call} tcp flags & rst == 0 ct direction original reject with tcp reset",
            ]
        self._run("\n".join(lines))

    def read_attempts(self) -> set[tuple[str, str, int]]:
        """Return the blocked connections as (source, destination, port)."""
        attempts = (element["concat"] for _, version in FAMILIES for element in self._list_set(f"attempts{version}"))
        return {(source, destination, int(port)) for source, destination, port in attempts}

    def read_diverted(self) -> list[int]:
        """Return the ports to which the pod's own rules have redirected the relay's connections, as a service mesh does."""
        return sorted(map(int, self._list_set("diverted")))

    def _list_set(self, name: str) -> list[Any]:
        self._library.nft_ctx_output_set_flags(self._context, JSON_OUTPUT)
        try:
            items = json.loads(self._run(f"list set {self._table} {name}"))["nftables"]
        finally:
            self._library.nft_ctx_output_set_flags(self._context, 0)
        return [element for item in items for element in item.get("set", {}).get("elem", ())]

    def close(self) -> None:
        """Delete the table, by closing the socket that owns it."""
        if self._context:
            self._library.nft_ctx_free(self._context)
            self._context = ctypes.c_void_p()
            if self._mirror is not None:
                self._mirror.close()

    def _format_add(self, name: str, networks: Iterable[str]) -> str:
        parsed = [ipaddress.ip_network(each, strict=False) for each in networks]
        return "".join(
            f"add element {self._table} {name}{each.version} {{ {each.network_address if each.num_addresses == 1 else each} }}\n"
            for each in parsed
        )

    def _run(self, commands: str) -> str:
        is_change = not commands.startswith("list")
        with self._mirror.copied(self._name.__eq__, is_change) if self._mirror else contextlib.nullcontext():
            return self._run_in_library(commands)

    def _run_in_library(self, commands: str) -> str:
        failed = self._library.nft_run_cmd_from_buffer(self._context, commands.encode())
        output, errors = self._library.nft_ctx_get_output_buffer(self._context), self._library.nft_ctx_get_error_buffer(self._context)
        if failed:
            raise Refused(f"nft: {(errors or b'').decode(errors='replace').partition('Error: ')[2].partition(chr(10))[0]}")
        return str((output or b"").decode())


def _format_rules(on_host: bool, verdict: str) -> str:
    """Return the sets and chains of a table."""
    lines, outgoing = [], []
    for family, version in FAMILIES:
        address = f"ipv{version}_addr"
        lines += [
            f"set members{version} {{ type {address}; }}",
            f"set allowed{version} {{ type {address}; flags interval; auto-merge; }}",
            f"set attempts{version} {{ type {address} . {address} . inet_service; flags dynamic; size {MAX_ATTEMPTS}; }}",
        ]
        # The direction, unlike the state, also matches connections that were opened before the run, and never the answers to a visitor.
        leaving = (
            f"th dport != 53 ct direction original {family} saddr @members{version} "
            f"{family} daddr != @members{version} {family} daddr != @allowed{version}"
        )
        # Recording has a rule of its own, because a rule ends early when the set is full.
        record = f"add @attempts{version} {{ {family} saddr . {family} daddr . th dport }}"
        for protocol, action in (("tcp", "reject with tcp reset" if verdict == "reject" else verdict), ("udp", verdict)):
            outgoing += [f"meta l4proto {protocol} {leaving} {record}", f"meta l4proto {protocol} {leaving} {action}"]
    # A call that `redirect_calls` has sent to loopback still has the interface of its first route here.
    local = ['oifname "lo" accept', "ip daddr 127.0.0.1 accept", "ip6 daddr ::1 accept"]
    body = "\n".join([*local, *outgoing]) if verdict else ""
    lines += [
        f"chain out_{hook} {{ type filter hook {hook} priority -5;\n{body}\n}}"
        for hook in (("forward", "input") if on_host else ("output",))
    ]
    if not on_host:
        lines += [f"set diverted {{ type inet_service; flags dynamic; size {MAX_ATTEMPTS}; }}"]
        lines += ["chain intercept { type nat hook prerouting priority -150; }", "chain bypassing { type filter hook input priority -5; }"]
    return "\n".join(lines) + "\n"
