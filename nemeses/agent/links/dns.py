"""Makes name resolution fail by dropping the name servers' answers to a node, including those of Docker's own resolver.

Many systems resolve a peer's name for each connection, and few expect that to fail. Answers are dropped rather than queries, because an
output rule would make sendto() fail, which no name server does.

The node's network namespace gets an nft table that drops packets from port 53. The port is an element of a set, and has a lease: it expires
unless the agent renews it. Docker's resolver listens on another port, but address translation makes its answers appear to come from port 53
too.
"""

from __future__ import annotations

import contextlib
import ipaddress
import json
import os
import socket
import struct
import time
from typing import Any, NamedTuple

from ..busy import scale_timeout
from ..descriptors import wait_readable
from ..network.netns import in_netns
from ..network.nft import NftError, NftMissing, format_timeout, run_nft
from ..undo.changes import UNDO_FUNCTIONS
from ..undo.ledger import Ledger

TABLE = """table inet {name} {{
  set silent {{ type inet_service; flags timeout; }}
  chain count {{ type filter hook input priority -301; policy accept; meta l4proto {{ tcp, udp }} th sport @silent counter; }}
  chain input {{ type filter hook input priority -300; policy accept; meta l4proto {{ tcp, udp }} th sport @silent drop; }}
}}
"""
DNS_PORT, DNS_TOPIC = 53, "no-names"
ANSWER_TIMEOUT_S, SILENCE_S = 1.0, 0.4


def remove_table(netns: str, name: str) -> bool:
    """Delete our table in a node's namespace, and return False if it was not there. Raise OSError if it cannot be deleted."""
    try:
        with in_netns(netns):
            run_nft(["delete", "table", "inet", name])
    except FileNotFoundError:  # the namespace is gone, and the table with it
        return False
    except NftError as error:
        if "No such file" in str(error) or "not installed" in str(error):
            return False
        raise OSError(str(error)) from None
    return True


def _undo(netns: str, name: str) -> None:
    remove_table(netns, name)


UNDO_FUNCTIONS["names"] = _undo


def table_name(run: str) -> str:
    """Return the name of a run's table in its nodes' namespaces."""
    return f"splitbrain_{run}_names"


def mechanism() -> dict[str, Any]:
    """Check that the table can be created, in our own namespace and without blocking anything. Return the result."""
    name = f"splitbrain_try_{os.getpid()}"
    try:
        run_nft(["-f", "-"], TABLE.format(name=name))
        run_nft(["delete", "table", "inet", name])
    except NftError as error:
        hint = "install nftables" if isinstance(error, NftMissing) else "use a kernel with nftables inet tables (CONFIG_NF_TABLES_INET)"
        return {"works": False, "why": str(error), "mend": hint}
    return {"name": "nft drops DNS responses in the node's namespace", "works": True}


class _Blocked(NamedTuple):
    """A node whose DNS answers are being dropped."""

    netns: str
    answered: bool  # whether its name server answered before
    base: int  # dropped answers to our own queries, which are not counted


class Dns:
    """Manages the DNS faults of one run."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._faults: dict[str, tuple[set[str], float]] = {}  # fault id -> (its nodes, its start time)
        self._blocked: dict[str, _Blocked] = {}
        self._places: dict[str, dict[str, Any]] = {}
        self.own_host = False  # the node is an ssh host, so its namespace is ours ("")

    def block(self, token: str, places: dict[str, dict[str, Any]]) -> dict[str, Any]:
        """Drop DNS answers to these nodes, and return the evidence (see `fault_backend.py`)."""
        start = time.monotonic()
        self._faults[token] = (set(places), start)
        results, reasons = {}, []
        for node, place in places.items():
            why, proof = self._block(node, place)
            results[node] = {"pids": place["pids"], "in_place": not why, "proof": proof, **({"why": why} if why else {})}
            reasons += [why] if why else []
        evidence = {"mechanism": "nft in the node's namespace", "in_place": not reasons, "nodes": results}
        evidence["took_ms"] = round((time.monotonic() - start) * 1e3, 2)
        return {**evidence, **({"why": "; ".join(reasons)} if reasons else {})}

    def _block(self, node: str, place: dict[str, Any]) -> tuple[str, str]:
        """Drop DNS answers to one node. Return (the reason for a failure or "", the kind of proof).

        The proof is "probe" if the name server answered before, so that its silence means something. Otherwise it is "rule".
        """
        netns = place["netns"]
        if not netns and not self.own_host:
            return f"{node} currently has no network namespace", "none"
        self._places[node] = place
        blocked = self._blocked.get(node)
        other_runs = self._other_runs(netns)
        if blocked is None or blocked.netns != netns:
            answered = not other_runs and _can_resolve(place, scale_timeout(ANSWER_TIMEOUT_S))
            name = table_name(self._ledger.run)
            self._ledger.record_change("names", netns, name)
            try:
                with in_netns(netns):
                    run_nft(["-f", "-"], TABLE.format(name=name))
                self._renew_lease(netns)
                self._ledger.claims.announce(DNS_TOPIC, sorted({*self._blocked_namespaces(), _namespace_id(netns)}))
            except NftError as error:
                return f"{node}: {error}", "none"
            blocked = self._blocked[node] = _Blocked(netns, answered, 0)
        # Verify with a query of our own, and keep its dropped answers out of the node's count.
        dropped_before = self._count_dropped(netns)
        silent = bool(other_runs) or not _can_resolve(place, SILENCE_S)
        self._blocked[node] = blocked._replace(base=blocked.base + self._count_dropped(netns) - dropped_before)
        proof = "probe" if blocked.answered else "rule"
        return ("" if silent else f"{node}: its DNS server still answers"), proof

    def _blocked_namespaces(self) -> list[int]:
        """Return the namespaces in which we drop answers, to be announced to other harnesses."""
        return sorted({_namespace_id(blocked.netns) for blocked in self._blocked.values()} - {0})

    def _other_runs(self, netns: str) -> list[str]:
        """Return the other runs that drop answers in this namespace. While any does, a missing answer proves nothing."""
        return sorted(run for run, namespaces in self._ledger.claims.announced(DNS_TOPIC).items() if _namespace_id(netns) in namespaces)

    def _renew_lease(self, netns: str) -> None:
        name = table_name(self._ledger.run)
        text = f"flush set inet {name} silent\nadd element inet {name} silent {{ {DNS_PORT} {format_timeout(self._ledger.lease_s)} }}\n"
        with in_netns(netns):
            run_nft(["-f", "-"], text)

    def _count_dropped(self, netns: str) -> int:
        """Return the number of answers dropped in this namespace."""
        try:
            with in_netns(netns):
                listed = json.loads(run_nft(["-j", "list", "table", "inet", table_name(self._ledger.run)]))["nftables"]
        except (NftError, OSError):
            return 0
        rules = [each["rule"] for each in listed if "rule" in each]
        return sum(part["counter"]["packets"] for rule in rules for part in rule["expr"] if "counter" in part)

    def undo(self, token: str) -> dict[str, Any]:
        """End the fault with id `token` and return the evidence. It was exercised if answers to the node's own queries were dropped."""
        nodes, since = self._faults.pop(token, (set(), 0.0))
        still_blocked = {node for others, _ in self._faults.values() for node in others}
        results: dict[str, Any] = {}
        reasons = []
        for node in sorted(nodes & set(self._blocked)):
            blocked = self._blocked[node]
            results[node] = {"answers_dropped": max(0, self._count_dropped(blocked.netns) - blocked.base)}
            if node in still_blocked:
                continue
            self._blocked.pop(node)
            remove_table(blocked.netns, table_name(self._ledger.run))
            self._ledger.record_undone("names", blocked.netns)
            self._ledger.claims.announce(DNS_TOPIC, self._blocked_namespaces())
            if others := self._other_runs(blocked.netns):
                results[node]["note"] = f"another harness (run {', '.join(others)}) still drops DNS responses"
            elif (
                blocked.answered
                and (not blocked.netns or os.path.exists(blocked.netns))
                and not _can_resolve(self._places[node], scale_timeout(ANSWER_TIMEOUT_S))
            ):
                reasons.append(f"{node}: its DNS server answered before the fault, but no longer does")
        evidence: dict[str, Any] = {
            "exercised": any(each["answers_dropped"] for each in results.values()),
            "in_place": not reasons,
            "nodes": results,
            "lasted_s": round(time.monotonic() - since, 3) if nodes else 0.0,
        }
        return {**evidence, **({"why": "; ".join(reasons)} if reasons else {})}

    def reapply(self, places: dict[str, Any]) -> None:
        """Drop answers in the new namespaces of restarted nodes too. Raise OSError if that fails for one that is up."""
        wanted = {node for nodes, _ in self._faults.values() for node in nodes}
        reasons = []
        for node in wanted & set(places):
            blocked = self._blocked.get(node)
            if blocked is None or blocked.netns != places[node]["netns"]:
                why, _ = self._block(node, places[node])
                reasons += [why] if why and places[node]["netns"] and _namespace_id(places[node]["netns"]) else []
        if reasons:
            raise OSError(reasons[0])

    def tick(self) -> None:
        """Renew the leases. Raise the first error after trying all nodes."""
        errors = []
        for node, blocked in self._blocked.items():
            try:
                self._renew_lease(blocked.netns)
            except (NftError, OSError) as error:
                if _namespace_id(blocked.netns):  # otherwise the node is down
                    errors.append(f"{node}: {error}")
        if errors:
            raise OSError(errors[0])

    @property
    def fault_ids(self) -> list[str]:
        """The ids of the active faults."""
        return list(self._faults)

    def describe_active(self) -> list[str]:
        """Return a description of each node that cannot resolve names."""
        return [f"{node} receives no DNS responses" for node in sorted(self._blocked)]


def _namespace_id(netns: str) -> int:
    """Return a network namespace's inode number, or 0 if it is gone."""
    try:
        return os.stat(netns or "/proc/self/ns/net").st_ino
    except OSError:
        return 0


def _can_resolve(place: dict[str, Any], timeout_s: float) -> bool:
    """Return True if one of the node's name servers answers a query from its namespace, even with "no such name"."""
    with contextlib.suppress(OSError):
        for server in _name_servers(place["pids"])[:2]:
            with in_netns(place["netns"]):
                query_socket = socket.socket(socket.AF_INET6 if ":" in server else socket.AF_INET, socket.SOCK_DGRAM)
            with query_socket:
                query_socket.setblocking(False)
                query_id, deadline = os.urandom(2), time.monotonic() + timeout_s
                query_socket.connect((server, DNS_PORT))
                query_socket.send(_build_query(query_id, [address for _, address in place["addresses"]]))
                while wait_readable([query_socket], max(0.0, deadline - time.monotonic())):
                    if query_socket.recv(4096)[:2] == query_id:
                        return True
    return False


def _name_servers(pids: list[int]) -> list[str]:
    """Return the name servers in the resolv.conf of the node's first process."""
    with open(f"/proc/{pids[0]}/root/etc/resolv.conf" if pids else "/dev/null") as file:
        words = [line.split() for line in file]
    return [each[1] for each in words if len(each) > 1 and each[0] == "nameserver"]


def _build_query(query_id: bytes, addresses: list[str]) -> bytes:
    """Build a reverse lookup of the node's own address, which Docker's resolver answers without asking another server."""
    own_address = next((address for address in addresses if ":" not in address), "127.0.0.1")
    labels = ipaddress.ip_address(own_address).reverse_pointer.split(".")
    name = b"".join(bytes((len(label),)) + label.encode() for label in labels) + b"\0"
    # The header asks for recursion (0x0100) and has one question, of type PTR (12) and class IN (1).
    return query_id + struct.pack(">HHHHH", 0x0100, 1, 0, 0, 0) + name + struct.pack(">HH", 12, 1)
