"""Degraded links and connection resets between ssh hosts, which need the agents at both ends.

A link is degraded at the sender and measured at the receiver, and a connection is reset from both sides. Each agent does its half
(`host_trains.py`, `host_resets.py`), and this module coordinates them.
"""

from __future__ import annotations

import asyncio
import secrets
import time
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import Any, NamedTuple

Pair = tuple[str, str]
Answer = dict[str, Any]
Each = Callable[[str, Mapping[str, Answer]], Awaitable[dict[str, Answer]]]
SHARED = "ssh"  # id of the network that peers use
LOOK_S = 0.04
LOOKS = 3  # a real network sometimes loses a probe; an unhealed link loses them every time
TRIES, ENDED_S = 8, 0.1  # a busy connection may have advanced before its reset arrives


class Way(NamedTuple):
    """The path of a probe burst: from the address `own` of the node `source` to the address `peer` of `destination`."""

    source: str
    destination: str
    own: str
    peer: str


class FleetLinks:
    """Link faults that need the agents of several hosts. `each` sends a command to several of them concurrently."""

    def __init__(self, each: Each) -> None:
        self._each = each
        self._worse: dict[str, dict[Way, bool]] = {}  # fault id -> path -> whether probes arrived on it

    @staticmethod
    def begins(fields: Answer) -> dict[str, Answer]:
        """Split a command into node -> its host's fields, giving each pair to its sender."""
        sources = {source for source, _ in fields["pairs"]}
        return {node: {**fields, "pairs": [pair for pair in fields["pairs"] if pair[0] == node]} for node in sorted(sources)}

    async def prove(self, token: str, answer: Answer, cut: Collection[Pair]) -> Answer:
        """Measure the degraded pairs, except blocked ones, and add the results to the evidence."""
        ways = {Way(*found[:4]): found[4] for found in answer.pop("prove", [])}
        self._worse[token] = dict.fromkeys(ways, False)
        seen = await self._trains({way: quality for way, quality in ways.items() if way[:2] not in cut}, whole=False)
        counted = await self._each("shape-proved", {source: {"token": token} for source in sorted({way.source for way in ways})})
        passed = {(node, own, peer) for node, found in counted.items() for own, peer, number in found["seen"] if number}
        for way, found in seen.items():
            self._worse[token][way] = found["reached"]
            if not found["why"] and (way.source, way.own, way.peer) not in passed:
                found["why"] = f"{way.own} to {way.peer}: probes did not pass through the degraded link"
        for pair in answer["pairs"]:
            mine = [found for way, found in seen.items() if way[:2] == (pair["src"], pair["dst"])]
            why = pair.get("why") or next((found["why"] for found in mine if found["why"]), "")
            proved = bool(mine) and all(found["proof"] == "probe" for found in mine)
            measured = {"measured": mine[0]["measured"]} if mine and "measured" in mine[0] else {}
            pair.update(in_place=not why, proof="probe" if proved else "rule", **measured, **({"why": why} if why else {}))
        return answer

    def holds(self, token: str) -> bool:
        """Return True if this fault is degrading links."""
        return token in self._worse

    def forget(self) -> None:
        """Forget all faults, after everything has been healed."""
        self._worse.clear()

    async def healed(self, token: str, answer: Answer, cut: Collection[Pair]) -> Answer:
        """Verify that the fault's links work normally again, except those that other faults affect."""
        ways = self._worse.pop(token)
        still = {way for others in self._worse.values() for way in others}
        left: dict[Way, Answer] = {way: {} for way in ways if way not in still and way[:2] not in cut}
        why = ""
        for _ in range(LOOKS):
            seen = await self._trains(left, whole=True)
            whys = {way: found["why"] or _silent(way, found, ways[way]) for way, found in seen.items()}
            left = {way: {} for way, words in whys.items() if words}
            why = next((words for words in whys.values() if words), "")
            if not left:
                return answer
        return {**answer, "in_place": False, "why": "; ".join([*filter(None, [answer.get("why")]), why])}

    async def _trains(self, ways: Mapping[Way, Answer], whole: bool) -> dict[Way, Answer]:
        """Send a probe burst on each path and return the measurements. All agents listen, then all send, then all report."""
        if not ways:
            return {}
        nonce, ordered = secrets.token_hex(8), sorted(ways)
        listen: dict[str, Answer] = {}
        for way in ordered:
            listen.setdefault(way.destination, {"nonce": nonce, "addresses": []})["addresses"].append(way.peer)
        ports = {node: found["ports"] for node, found in (await self._each("train-listen", listen)).items()}
        send: dict[str, Answer] = {}
        for index, way in enumerate(ordered):
            if way.peer in ports[way.destination]:
                share = send.setdefault(way.source, {"nonce": nonce, "paths": []})
                share["paths"].append([index, way.own, way.peer, ports[way.destination][way.peer], ways[way]])
        said = await self._each("train-send", send)
        sent = {index: number for found in said.values() for index, number in found["sent"]}
        deadline = time.monotonic() + max((found["within_s"] for found in said.values()), default=0.0)
        hear: dict[str, Answer] = {}
        for index, way in enumerate(ordered):
            share = hear.setdefault(way.destination, {"nonce": nonce, "paths": [], "whole": whole})
            share["paths"].append([index, ways[way], sent.get(index, 0), f"{way.own} to {way.peer}"])
        found: dict[Way, Answer] = {}
        while hear:
            last = time.monotonic() > deadline
            heard = await self._each("train-heard", {node: {**share, "last": last} for node, share in hear.items()})
            found |= {ordered[index]: words for answer in heard.values() for index, words in answer["paths"]}
            hear = {node: share for node, share in hear.items() if not heard[node]["paths"]}
            await asyncio.sleep(LOOK_S if hear else 0)
        return found

    async def reset(self, pairs: Sequence[Pair], places: Mapping[str, Any], cut: Collection[Pair]) -> Answer:
        """Reset every connection between these nodes from both sides, and return the evidence."""
        start = time.monotonic()
        wanted = sorted({(min(pair), max(pair)) for pair in pairs})
        addresses = {node: [address for _, address in place["addresses"]] for node, place in places.items()}
        beneath = {(min(pair), max(pair)) for pair in cut}  # no connection is possible there
        tried = [pair for pair in wanted if pair not in beneath]
        opened = await self._connects(tried, places) | beneath  # a firewall may forbid some pairs even without a fault
        before = after = await self._between(wanted, addresses)
        for _ in range(TRIES):
            if not any(after.values()):
                break
            await self._each("reset-far", _shares(after))
            deadline = time.monotonic() + ENDED_S
            while True:
                now = await self._between(wanted, addresses)
                after = {pair: found & before[pair] for pair, found in now.items()}
                if time.monotonic() > deadline or not any(after.values()):
                    break
                await asyncio.sleep(LOOK_S)
        again = await self._connects(tried, places)
        shown: list[Answer] = []
        for a, b in wanted:
            had, left = len(before[a, b]), len(after[a, b])
            why = f"{left} of {had} connections between {a} and {b} still exist" if left else ""
            why = why or (f"a new connection from {a} to {b} fails" if (a, b) in opened - again else "")
            shown.append({"src": a, "dst": b, "before": had, "after": left, "in_place": not why, **({"why": why} if why else {})})
        whys = [each["why"] for each in shown if each.get("why")]
        evidence = {
            "mechanism": "RST to both ends",
            "in_place": not whys,
            "exercised": any(each["before"] > each["after"] for each in shown),
            "pairs": shown,
            "connections": sum(map(len, before.values())),
            "took_ms": round((time.monotonic() - start) * 1e3, 2),
        }
        return {**evidence, **({"why": "; ".join(whys)} if whys else {})}

    async def _between(self, pairs: Sequence[Pair], addresses: Mapping[str, Sequence[str]]) -> dict[Pair, set[tuple[Any, ...]]]:
        """Return each pair's connections that exist at either end, as (own address, port, peer address, port) of its first node."""
        asked: dict[str, Answer] = {}
        for a, b in pairs:
            asked.setdefault(a, {"addresses": []})["addresses"].append([addresses[a], addresses[b]])
            asked.setdefault(b, {"addresses": []})["addresses"].append([addresses[b], addresses[a]])
        seen = {node: [tuple(each) for each in found["connections"]] for node, found in (await self._each("connections", asked)).items()}
        found: dict[Pair, set[tuple[Any, ...]]] = {}
        for a, b in pairs:
            here = {each for each in seen[a] if each[2] in addresses[b]}
            found[a, b] = here | {(*each[2:], *each[:2]) for each in seen[b] if each[2] in addresses[a]}
        return found

    async def _connects(self, pairs: Sequence[Pair], places: Mapping[str, Any]) -> set[Pair]:
        """Return the pairs between which a new connection succeeds."""
        shared = {node: [str(address) for network, address in place["addresses"] if network == SHARED] for node, place in places.items()}
        ways = [(a, b, x, y) for a, b in pairs for x in shared[a] for y in shared[b] if (":" in x) == (":" in y)]
        doors = {b: {"addresses": shared[b]} for _, b, _, _ in ways}
        ports = {node: found["ports"] for node, found in (await self._each("door", doors)).items()}
        knocks: dict[str, Answer] = {}
        for a, b, x, y in ways:
            if y in ports[b]:
                knocks.setdefault(a, {"paths": []})["paths"].append([x, y, ports[b][y]])
        made = {(node, *each) for node, found in (await self._each("knock", knocks)).items() for each in found["made"]}
        await self._each("door", {node: {"addresses": []} for node in doors})
        return {(a, b) for a, b, x, y in ways if (a, x, y) in made}


def _silent(way: Way, found: Answer, came: bool) -> str:
    """Return an error message if probes do not arrive now, although they did while the link was degraded."""
    return f"probes from {way.own} to {way.peer} still do not arrive" if came and not found["reached"] else ""


def _shares(left: Mapping[Pair, set[tuple[Any, ...]]]) -> dict[str, Answer]:
    """Return node -> the connections, as it sees them, whose remote ends its agent must reset."""
    asked: dict[str, Answer] = {}
    for (a, b), found in left.items():
        for each in sorted(found):
            asked.setdefault(a, {"connections": []})["connections"].append(each)
            asked.setdefault(b, {"connections": []})["connections"].append((*each[2:], *each[:2]))
    return asked
