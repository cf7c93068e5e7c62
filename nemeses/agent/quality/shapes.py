"""Manages the faults that degrade links (delay, loss, ...). One such fault is called a shape, as in traffic shaping.

A fault names nodes and one effect, but a mechanism (netem or the userspace forwarder) needs addresses, bridge ports and the combined effect
on every link at once. This module translates between the two, so that faults on the same link can overlap and end one by one. It verifies
effects with probe bursts, and counts them on the nodes' own packets.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple, Protocol

from ..links.cuts import in_place, waits_for
from ..links.other_harnesses import OtherHarnesses
from ..network.nft import AddressPair, NftError, plain
from ..network.ports import Port, no_port, ports_of
from ..network.probe import Path, can_probe
from .measure import enough, measure, misfit, not_whole, train_for
from .quality import Quality, combined, quality_of
from .userspace import Degraded

EXERCISED = {  # Quality field -> the counter that shows its effect on the nodes' own packets
    "delay_ms": "delayed",
    "jitter_ms": "delayed",
    "loss": "lost",
    "duplicate": "duplicated",
    "reorder": "reordered",
    "corrupt": "corrupted",
    "rate_kbit": "limited",
}


class Mechanism(Protocol):
    """A way of degrading links."""

    by_port: bool  # True if it takes over all traffic to a port, so that only one run can use it there

    @property
    def mechanism(self) -> str:
        """The name of the mechanism in use."""
        ...

    def put(self, degraded: dict[AddressPair, Degraded]) -> None:
        """Replace the set of degraded pairs. Raise OSError on failure."""
        ...

    def cut(self, pairs: Iterable[AddressPair]) -> None:
        """Replace the set of blocked pairs, whose packets must not be delivered."""
        ...

    def counts(self) -> dict[AddressPair, dict[str, int]]:
        """Return the packet counters of each pair."""
        ...

    def each_second(self) -> None:
        """Renew leases. Raise OSError if the mechanism has stopped working."""
        ...


class Shape(NamedTuple):
    """One fault: its directed pairs of nodes, their quality, its start time, and the packet counters at the start (`base`)."""

    pairs: tuple[tuple[str, str], ...]
    quality: Quality
    since: float
    base: dict[AddressPair, dict[str, int]]


class Shapes:
    """Manages the degraded links of one run."""

    def __init__(self, way: Mechanism, cut_now: Callable[[], set[AddressPair]], others: OtherHarnesses) -> None:
        self._by, self._ours_cut, self._others = way, cut_now, others
        self._dropped: set[AddressPair] = set()  # pairs that we do not deliver because other harnesses block them
        self._tokens: dict[str, Shape] = {}
        self._places: dict[str, dict[str, Any]] = {}
        self._ports: dict[str, dict[str, Port]] = {}  # node -> address -> port
        self._broken: dict[str, str] = {}  # fault id -> why its effect was interrupted

    def shape(self, token: str, pairs: list[tuple[str, str]], given: dict[str, Any], places: dict[str, Any]) -> dict[str, Any]:
        """Degrade these directed pairs of nodes with the quality `given`, and return the evidence (see `plane.py`)."""
        try:
            quality = quality_of(given)
        except (TypeError, ValueError) as error:
            return {"mechanism": self._by.mechanism, "in_place": False, "why": str(error), "pairs": []}
        self._learn(places)
        why_not = {pair: self._why_not(*pair) for pair in pairs}
        waits = {pair: words for pair, why in why_not.items() if why and (words := waits_for(places, *pair))}
        possible = tuple(pair for pair in pairs if not why_not[pair] or pair in waits)
        start = time.monotonic()
        if len(possible) > len(waits):
            self._tokens[token] = Shape(possible, quality, start, {})
            try:
                self._claim(token)
                self._put()
            except OSError:
                self._tokens.pop(token)
                self._put_again()
                raise
        took_ms = (time.monotonic() - start) * 1e3
        shown = self._proofs(pairs, {**why_not, **waits})
        for pair in shown:  # a link to a node that is down cannot be verified yet; `reapply` degrades it after the restart
            if (pair["src"], pair["dst"]) in waits:
                pair["waits"] = pair.pop("why")
        if token in self._tokens:
            self._tokens[token].base.update(self._by.counts())  # so that our own probes are not counted
        whys = [pair["why"] for pair in shown if pair.get("why")] or ([] if in_place(shown) else list(waits.values()))
        evidence = {
            "mechanism": self._by.mechanism,
            "in_place": in_place(shown),
            "quality": {key: value for key, value in quality._asdict().items() if value},
            "pairs": shown,
            "took_ms": round(took_ms, 2),
        }
        return {**evidence, **({"why": "; ".join(dict.fromkeys(whys))} if whys else {})}

    def undo(self, token: str) -> dict[str, Any]:
        """End the fault with id `token` and return the evidence. It counts as exercised if it affected the nodes' own packets."""
        shape = self._tokens.get(token)
        if shape is None:
            return {"exercised": False, "in_place": True, "pairs": []}
        counts = self._counts()
        shown = [self._figures(shape, pair, counts) for pair in shape.pairs]
        self._tokens.pop(token)
        broken = self._broken.pop(token, "")
        try:
            self._put()
        except OSError:
            self._put_again()
            raise
        still = self._wanted().keys() | self._others.degraded
        paths = [path for pair in shape.pairs for path in self._paths(*pair) if (path.source, path.destination) not in still]
        seen, _ = measure(dict.fromkeys([path for path in paths if (path.source, path.destination) not in self._cut_now()], Quality()))
        whys = [not_whole(f"{path.source} to {path.destination}", found) for path, found in seen.items()]
        meant = {EXERCISED[name] for name, value in shape.quality._asdict().items() if value and name in EXERCISED}
        exercised = any(pair["packets"].get(name) for pair in shown for name in meant) and not broken
        evidence: dict[str, Any] = {
            "exercised": exercised,
            "in_place": not any(whys),
            "pairs": shown,
            "idle": [[pair["src"], pair["dst"]] for pair in shown if not pair["packets"].get("seen")],
            "lasted_s": round(time.monotonic() - shape.since, 3),
        }
        why = broken or next((why for why in whys if why), "")
        return {**evidence, **({"why": why} if why else {})}

    def renew(self, places: dict[str, Any]) -> None:
        """Degrade the links of restarted nodes, which have a new namespace, a new port and possibly a new address."""
        concerned = {node for shape in self._tokens.values() for pair in shape.pairs for node in pair}
        if concerned & set(places):
            self._learn(places)
            self._put()

    def each_second(self) -> None:
        """Renew the leases, and recover if the mechanism has stopped working. Called every second."""
        if self._tokens:
            try:
                self._by.each_second()
            except OSError as error:
                self._begin_again(error)
            except NftError:
                pass  # retried every second, and a lease lasts longer than that

    def _put_again(self) -> None:
        """Reinstall the remaining faults after a new set was refused, which may have removed their effects too."""
        try:
            self._put()
        except OSError as error:
            self._begin_again(error)

    def _begin_again(self, error: OSError) -> None:
        """Degrade the links again after the mechanism failed, and record the interruption for every active fault."""
        self._broken.update(dict.fromkeys(self._tokens, str(error)))
        with contextlib.suppress(OSError, NftError):
            self._put()

    def _counts(self) -> dict[AddressPair, dict[str, int]]:
        try:
            return self._by.counts()
        except OSError as error:
            self._begin_again(error)
            return {}

    @property
    def tokens(self) -> list[str]:
        """The ids of the active faults."""
        return list(self._tokens)

    @property
    def now(self) -> set[AddressPair]:
        """The address pairs that are currently degraded, so that their packets may be late or lost."""
        return set(self._wanted())

    def _claim(self, token: str) -> None:
        """Announce this fault's links. Raise OSError if another harness degrades them, because both would deliver each packet."""
        wanted = self._wanted()
        mine = {pair for ends in self._tokens[token].pairs for pair in self._shared(*ends)}
        near = {pair for pair in self._others.degraded if self._by.by_port and pair[1] in {destination for _, destination in mine}}
        runs = self._others.announce_degraded(wanted, mine | near)
        if runs:
            raise OSError(f"another harness (run {runs}) degrades these links: try again when that has ended")

    def _put(self) -> None:
        wanted = self._wanted()
        self._by.put(wanted)
        if not self._others.announce_degraded(wanted):
            self.look()

    def look(self) -> None:
        """Stop delivering on links that other harnesses block. Called on every sweep."""
        found = self._others.cut & set(self._wanted())
        if found != self._dropped:
            with contextlib.suppress(OSError):  # `tick` will notice the failure
                self._by.cut(self._ours_cut() | found)
                self._others.announce_dropped(found)
                self._dropped = found

    def _cut_now(self) -> set[AddressPair]:
        return self._ours_cut() | self._others.cut

    def cut(self, pairs: set[AddressPair]) -> None:
        """Tell the mechanism which pairs this run blocks, so that it does not deliver their queued packets."""
        with contextlib.suppress(OSError):  # `tick` will notice the failure
            self._by.cut(pairs | self._dropped)

    def traces(self) -> list[str]:
        """Return a description of each link that this run degrades."""
        return [f"the link from {source} to {destination} is degraded" for source, destination in sorted(self._counts())]

    def _learn(self, places: dict[str, Any]) -> None:
        for node, place in places.items():
            self._places[node] = place
            self._ports[node] = ports_of(place["netns"])

    def _shared(self, source: str, destination: str) -> list[AddressPair]:
        """Return the address pairs of two nodes on the networks that they share."""
        ours, theirs = self._places[source]["addresses"], self._places[destination]["addresses"]
        every = [(plain(a), plain(b)) for m, a in ours for n, b in theirs if m == n]
        return [(a, b) for a, b in every if (":" in a) == (":" in b)]

    def _why_not(self, source: str, destination: str) -> str:
        for node in (source, destination):
            if not self._places[node]["netns"]:
                return f"{node} has no network namespace now"
        pairs = self._shared(source, destination)
        if not pairs:
            return f"{source} and {destination} share no network, or one of them has no address now"
        for pair in pairs:
            for node, address in zip((source, destination), pair):
                if address not in self._ports[node]:
                    return f"{source} and {destination}: {no_port(address).strerror}"
        return ""

    def _wanted(self) -> dict[AddressPair, Degraded]:
        found: dict[AddressPair, list[Quality]] = {}
        ends: dict[AddressPair, tuple[Port, Port]] = {}
        for shape in self._tokens.values():
            for source, destination in shape.pairs:
                for a, b in self._shared(source, destination):
                    mine, other = self._ports[source].get(a), self._ports[destination].get(b)
                    if mine is not None and other is not None:  # a node that is down has no port; `reapply` is called after its restart
                        found.setdefault((a, b), []).append(shape.quality)
                        ends[a, b] = (mine, other)
        return {pair: Degraded(combined(qualities), *ends[pair]) for pair, qualities in found.items()}

    def _paths(self, source: str, destination: str) -> list[Path]:
        ours, theirs = self._places[source]["netns"], self._places[destination]["netns"]
        return [Path(a, b, ours, theirs) for a, b in self._shared(source, destination) if can_probe(a) and can_probe(b)]

    def _proofs(self, pairs: list[tuple[str, str]], why_not: dict[tuple[str, str], str]) -> list[dict[str, Any]]:
        wanted, cut = self._wanted(), self._cut_now()
        paths = {pair: [] if why_not[pair] else [p for p in self._paths(*pair) if (p.source, p.destination) not in cut] for pair in pairs}
        qualities = {path: wanted[path.source, path.destination].quality for each in paths.values() for path in each}
        seen, failed = measure(qualities)
        shown = []
        for source, destination in pairs:
            pair: dict[str, Any] = {"src": source, "dst": destination}
            why = why_not[source, destination]
            mine = [path for path in paths[source, destination] if path in seen]
            for path in mine:
                why = why or misfit(qualities[path], train_for(qualities[path]), seen[path])
            why = why or next((failed[path] for path in paths[source, destination] if path in failed), "")
            proved = all(enough(train_for(qualities[path]), qualities[path]) for path in mine) and bool(mine)
            measured = {"measured": seen[mine[0]].figures()} if mine else {}
            shown.append({**pair, "in_place": not why, "proof": "probe" if proved else "rule", **measured, **({"why": why} if why else {})})
        return shown

    def _figures(self, shape: Shape, pair: tuple[str, str], counts: dict[AddressPair, dict[str, int]]) -> dict[str, Any]:
        total: dict[str, int] = {}
        for addresses in self._shared(*pair):
            base = shape.base.get(addresses, {})
            for name, number in counts.get(addresses, {}).items():
                total[name] = total.get(name, 0) + max(0, number - base.get(name, 0))
        return {"src": pair[0], "dst": pair[1], "packets": total}
