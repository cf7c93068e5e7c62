"""Degraded links and connection resets between ssh hosts, which need the agents at both ends.

A link is degraded at the sender and measured at the receiver, with a burst of probe datagrams (a "train" in the agents' commands). A
connection is reset from both sides. Each agent does its half (`host_bursts.py`, `host_resets.py`), and this module coordinates them.
"""

from __future__ import annotations

import asyncio
import secrets
import time
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import Any, NamedTuple

Pair = tuple[str, str]
Answer = dict[str, Any]
CallEach = Callable[[str, Mapping[str, Answer]], Awaitable[dict[str, Answer]]]
PEER_NETWORK = "ssh"  # id of the network that peers use
POLL_INTERVAL_S = 0.04
MAX_PROBE_ATTEMPTS = 3  # a real network sometimes loses a probe; an unhealed link loses them every time
MAX_RESET_ATTEMPTS, RESET_WAIT_S = 8, 0.1  # a busy connection may have advanced before its reset arrives


class ProbePath(NamedTuple):
    """The path of a probe burst: from the address `own` of the node `source` to the address `peer` of `destination`."""

    source: str
    destination: str
    own: str
    peer: str


class FleetLinks:
    """Link faults that need the agents of several hosts. It is given a function that sends a command to several agents concurrently."""

    def __init__(self, each: CallEach) -> None:
        self._call_each = each
        self._degraded: dict[str, dict[ProbePath, bool]] = {}  # fault id -> path -> whether probes arrived on it

    @staticmethod
    def split_by_sender(fields: Answer) -> dict[str, Answer]:
        """Split a command into node -> its host's fields, giving each pair to its sender."""
        sources = {source for source, _ in fields["pairs"]}
        return {node: {**fields, "pairs": [pair for pair in fields["pairs"] if pair[0] == node]} for node in sorted(sources)}

    async def verify(self, token: str, answer: Answer, blocked_pairs: Collection[Pair]) -> Answer:
        """Measure the degraded pairs, except blocked ones, and add the results to the evidence."""
        # The senders list the paths to probe. Each entry holds the four fields of a ProbePath and then the link's expected quality.
        paths = {ProbePath(*found[:4]): found[4] for found in answer.pop("prove", [])}
        self._degraded[token] = dict.fromkeys(paths, False)
        measurements = await self._send_bursts(
            {path: quality for path, quality in paths.items() if path[:2] not in blocked_pairs}, whole=False
        )
        # Ask the senders whether the probes really passed through their degrading rules.
        counted = await self._call_each("shape-proved", {source: {"token": token} for source in sorted({path.source for path in paths})})
        passed = {(node, own, peer) for node, found in counted.items() for own, peer, number in found["seen"] if number}
        overflowed = {(node, own, peer) for node, found in counted.items() for own, peer in found["overflowed"]}
        for path, found in measurements.items():
            if found["reached"] and (path.source, path.own, path.peer) in overflowed:
                found.update(why=found["why_if_overflowed"], proof="rule")
            self._degraded[token][path] = found["reached"]
            if not found["why"] and (path.source, path.own, path.peer) not in passed:
                found["why"] = f"{path.own} to {path.peer}: probes did not pass through the degraded link"
        # A pair is verified if none of its paths has a problem. Without a measurement, the only proof is the installed rule.
        for pair in answer["pairs"]:
            of_pair = [found for path, found in measurements.items() if path[:2] == (pair["src"], pair["dst"])]
            why = pair.get("why") or next((found["why"] for found in of_pair if found["why"]), "")
            proved = bool(of_pair) and all(found["proof"] == "probe" for found in of_pair)
            measured = {"measured": of_pair[0]["measured"]} if of_pair and "measured" in of_pair[0] else {}
            pair.update(in_place=not why, proof="probe" if proved else "rule", **measured, **({"why": why} if why else {}))
        return answer

    def holds(self, token: str) -> bool:
        """Return True if this fault is degrading links."""
        return token in self._degraded

    def forget(self) -> None:
        """Forget all faults, after everything has been healed."""
        self._degraded.clear()

    def forget_node(self, node: str) -> None:
        """Forget the paths of a node that no longer has its addresses, so that they need not recover."""
        for token, paths in self._degraded.items():
            self._degraded[token] = {path: arrived for path, arrived in paths.items() if node not in path[:2]}

    async def verify_healed(self, token: str, answer: Answer, blocked_pairs: Collection[Pair]) -> Answer:
        """Verify that the fault's links work normally again, except those that other faults affect."""
        paths = self._degraded.pop(token)
        still_degraded = {path for others in self._degraded.values() for path in others}
        unverified: dict[ProbePath, Answer] = {path: {} for path in paths if path not in still_degraded and path[:2] not in blocked_pairs}
        why = ""
        for _ in range(MAX_PROBE_ATTEMPTS):
            measurements = await self._send_bursts(unverified, whole=True)
            reasons = {path: found["why"] or _unreachable_message(path, found, paths[path]) for path, found in measurements.items()}
            unverified = {path: {} for path, reason in reasons.items() if reason}
            why = next((reason for reason in reasons.values() if reason), "")
            if not unverified:
                return answer
        return {**answer, "in_place": False, "why": "; ".join([*filter(None, [answer.get("why")]), why])}

    async def _send_bursts(self, paths: Mapping[ProbePath, Answer], whole: bool) -> dict[ProbePath, Answer]:
        """Send a probe burst on each path and return the measurements. All agents listen, then all send, then all report.

        `paths` maps each path to its expected quality. `whole` means that the links are expected to be healthy.
        """
        if not paths:
            return {}
        nonce, ordered = secrets.token_hex(8), sorted(paths)
        listen: dict[str, Answer] = {}
        for path in ordered:
            listen.setdefault(path.destination, {"nonce": nonce, "addresses": []})["addresses"].append(path.peer)
        ports = {node: found["ports"] for node, found in (await self._call_each("train-listen", listen)).items()}
        send: dict[str, Answer] = {}
        for index, path in enumerate(ordered):
            if path.peer in ports[path.destination]:
                request = send.setdefault(path.source, {"nonce": nonce, "paths": []})
                request["paths"].append([index, path.own, path.peer, ports[path.destination][path.peer], paths[path]])
        send_reports = await self._call_each("train-send", send)
        sent = {index: number for found in send_reports.values() for index, number in found["sent"]}
        deadline = time.monotonic() + max((found["within_s"] for found in send_reports.values()), default=0.0)
        report_requests: dict[str, Answer] = {}
        for index, path in enumerate(ordered):
            request = report_requests.setdefault(path.destination, {"nonce": nonce, "paths": [], "whole": whole})
            request["paths"].append([index, paths[path], sent.get(index, 0), f"{path.own} to {path.peer}"])
        found: dict[ProbePath, Answer] = {}
        # Poll each receiver until it reports. After the deadline, `last` makes it report whatever it has.
        while report_requests:
            last = time.monotonic() > deadline
            receive_reports = await self._call_each(
                "train-heard", {node: {**request, "last": last} for node, request in report_requests.items()}
            )
            found |= {ordered[index]: measurement for answer in receive_reports.values() for index, measurement in answer["paths"]}
            report_requests = {node: request for node, request in report_requests.items() if not receive_reports[node]["paths"]}
            await asyncio.sleep(POLL_INTERVAL_S if report_requests else 0)
        return found

    async def reset(self, pairs: Sequence[Pair], places: Mapping[str, Any], blocked_pairs: Collection[Pair]) -> Answer:
        """Reset every connection between these nodes from both sides, and return the evidence."""
        start = time.monotonic()
        wanted = sorted({(min(pair), max(pair)) for pair in pairs})
        addresses = {node: [address for _, address in place["addresses"]] for node, place in places.items()}
        blocked = {(min(pair), max(pair)) for pair in blocked_pairs}  # no connection is possible there
        tried = [pair for pair in wanted if pair not in blocked]
        connectable_before = await self._connectable_pairs(tried, places) | blocked  # a firewall may forbid some pairs even without a fault
        before = after = await self.list_connections(wanted, addresses)
        # Repeat until the original connections are gone. Connections opened in the meantime do not count.
        for _ in range(MAX_RESET_ATTEMPTS):
            if not any(after.values()):
                break
            await self._call_each("reset-far", _reset_requests(after))
            deadline = time.monotonic() + RESET_WAIT_S
            while True:
                now = await self.list_connections(wanted, addresses)
                after = {pair: found & before[pair] for pair, found in now.items()}
                if time.monotonic() > deadline or not any(after.values()):
                    break
                await asyncio.sleep(POLL_INTERVAL_S)
        # A reset must not keep the nodes from connecting again.
        connectable_after = await self._connectable_pairs(tried, places)
        reports: list[Answer] = []
        for a, b in wanted:
            had, left = len(before[a, b]), len(after[a, b])
            why = f"{left} of {had} connections between {a} and {b} still exist" if left else ""
            why = why or (f"a new connection from {a} to {b} fails" if (a, b) in connectable_before - connectable_after else "")
            reports.append({"src": a, "dst": b, "before": had, "after": left, "in_place": not why, **({"why": why} if why else {})})
        reasons = [each["why"] for each in reports if each.get("why")]
        evidence = {
            "mechanism": "RST to both ends",
            "in_place": not reasons,
            "exercised": any(each["before"] > each["after"] for each in reports),
            "pairs": reports,
            "connections": sum(map(len, before.values())),
            "took_ms": round((time.monotonic() - start) * 1e3, 2),
        }
        return {**evidence, **({"why": "; ".join(reasons)} if reasons else {})}

    async def list_connections(self, pairs: Sequence[Pair], addresses: Mapping[str, Sequence[str]]) -> dict[Pair, set[tuple[Any, ...]]]:
        """Return each pair's connections that exist at either end, as (own address, port, peer address, port) of its first node."""
        requests: dict[str, Answer] = {}
        for a, b in pairs:
            requests.setdefault(a, {"addresses": []})["addresses"].append([addresses[a], addresses[b]])
            requests.setdefault(b, {"addresses": []})["addresses"].append([addresses[b], addresses[a]])
        seen = {
            node: [tuple(each) for each in found["connections"]] for node, found in (await self._call_each("connections", requests)).items()
        }
        found: dict[Pair, set[tuple[Any, ...]]] = {}
        for a, b in pairs:
            # Entry 2 is the peer's address. A connection as b sees it is turned around to match a's view.
            here = {each for each in seen[a] if each[2] in addresses[b]}
            found[a, b] = here | {(*each[2:], *each[:2]) for each in seen[b] if each[2] in addresses[a]}
        return found

    async def _connectable_pairs(self, pairs: Sequence[Pair], places: Mapping[str, Any]) -> set[Pair]:
        """Return the pairs between which a new connection succeeds."""
        peer_addresses = {
            node: [str(address) for network, address in place["addresses"] if network == PEER_NETWORK] for node, place in places.items()
        }
        paths = [(a, b, x, y) for a, b in pairs for x in peer_addresses[a] for y in peer_addresses[b] if (":" in x) == (":" in y)]
        # "door" makes an agent listen on the given addresses (on none, to stop), and "knock" makes it try to connect.
        listeners = {b: {"addresses": peer_addresses[b]} for _, b, _, _ in paths}
        ports = {node: found["ports"] for node, found in (await self._call_each("door", listeners)).items()}
        connect_requests: dict[str, Answer] = {}
        for a, b, x, y in paths:
            if y in ports[b]:
                connect_requests.setdefault(a, {"paths": []})["paths"].append([x, y, ports[b][y]])
        connected = {(node, *each) for node, found in (await self._call_each("knock", connect_requests)).items() for each in found["made"]}
        await self._call_each("door", {node: {"addresses": []} for node in listeners})
        return {(a, b) for a, b, x, y in paths if (a, x, y) in connected}


def _unreachable_message(path: ProbePath, measurement: Answer, arrived_before: bool) -> str:
    """Return an error message if probes do not arrive now, although they did while the link was degraded."""
    return f"probes from {path.own} to {path.peer} still do not arrive" if arrived_before and not measurement["reached"] else ""


def _reset_requests(remaining: Mapping[Pair, set[tuple[Any, ...]]]) -> dict[str, Answer]:
    """Return node -> the connections, as it sees them, whose remote ends its agent must reset."""
    requests: dict[str, Answer] = {}
    for (a, b), connections in remaining.items():
        for connection in sorted(connections):
            requests.setdefault(a, {"connections": []})["connections"].append(connection)
            requests.setdefault(b, {"connections": []})["connections"].append((*connection[2:], *connection[:2]))
    return requests
