"""Manages the faults that degrade links (delay, loss, ...). One such fault is called a shape, as in traffic shaping.

A fault names nodes and one effect, but a mechanism (netem or the userspace forwarder) needs addresses, bridge ports and the combined effect
on every link at once. This module translates between the two, so that faults on the same link can overlap and end one by one. It verifies
effects with probe bursts, counts them on the nodes' own packets, and watches for packets that bypass them (`lookouts.py`).
"""

from __future__ import annotations

import contextlib
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple, Protocol

from ..links.cuts import down_node_message, is_verified
from ..links.other_harnesses import OtherHarnesses
from ..links.topology import Topology
from ..links.watch import Lookout, Pair, Watch
from ..network.nft import AddressPair, NftError, normalize_address
from ..network.ports import Port, no_port_error, ports_of
from ..network.probe import ProbePath, can_probe, refresh_neighbours
from .lookouts import QueueAudit, list_bridge_lookouts
from .measure import Measurement, burst_for, describe_mismatch, describe_unhealthy, is_conclusive, measure
from .quality import Quality, combine_qualities, parse_quality
from .userspace import DegradedLink, UserspaceShaper

COUNTER_BY_EFFECT = {  # Quality field -> the counter that shows its effect on the nodes' own packets
    "delay_ms": "delayed",
    "jitter_ms": "delayed",
    "loss": "lost",
    "duplicate": "duplicated",
    "reorder": "reordered",
    "corrupt": "corrupted",
    "rate_kbit": "limited",
    "hold": "held",
}


class ShapingMechanism(Protocol):
    """A way of degrading links."""

    by_port: bool  # True if it takes over all traffic to a port, so that only one run can use it there

    @property
    def mechanism(self) -> str:
        """The name of the mechanism in use."""
        ...

    @property
    def queues_at_port(self) -> bool:
        """Whether the frames wait in queues of the receiver's port, and not in the forwarder."""
        ...

    @property
    def holds_addresses(self) -> bool:
        """Whether the originals of an address pair are also dropped on a port that we do not know yet."""
        ...

    def set_degraded(self, degraded: dict[AddressPair, DegradedLink]) -> None:
        """Replace the set of degraded pairs. Raise OSError on failure."""
        ...

    def set_blocked(self, pairs: Iterable[AddressPair]) -> None:
        """Replace the set of blocked pairs, whose packets must not be delivered."""
        ...

    def counts(self) -> dict[AddressPair, dict[str, int]]:
        """Return the packet counters of each pair."""
        ...

    def tick(self) -> None:
        """Renew leases. Raise OSError if the mechanism has stopped working."""
        ...


class Shape(NamedTuple):
    """One fault: its directed pairs of nodes, their quality, its start time, and the packet counters at the start (`base`)."""

    pairs: tuple[tuple[str, str], ...]
    quality: Quality
    since: float
    base: dict[AddressPair, dict[str, int]]


class Shapes:
    """Manages the degraded links of one run. `holder` is the part of the mechanism in which held links wait."""

    def __init__(
        self,
        backend: ShapingMechanism,
        blocked_by_us: Callable[[], set[AddressPair]],
        others: OtherHarnesses,
        holder: UserspaceShaper | None = None,
    ) -> None:
        self._backend, self._blocked_by_us, self._others, self._holder = backend, blocked_by_us, others, holder
        self._dropped: set[AddressPair] = set()  # pairs that we do not deliver because other harnesses block them
        self._faults: dict[str, Shape] = {}
        self._topology = Topology()
        self._places = self._topology.places
        self.watch, self._audit = Watch(self._topology), QueueAudit()
        self._held: set[AddressPair] = set()  # the pairs that were intercepted before the last change
        self._applied: dict[AddressPair, DegradedLink] = {}  # what the mechanism was last given
        self._ports: dict[str, dict[str, Port]] = {}  # node -> address -> port
        self._interruptions: dict[str, str] = {}  # fault id -> why its effect was interrupted, or what bypassed it

    def shape(self, token: str, pairs: list[tuple[str, str]], given: dict[str, Any], places: dict[str, Any]) -> dict[str, Any]:
        """Degrade these directed pairs of nodes, and return the evidence (see `fault_backend.py`).

        `given` is the requested quality, with the fields of `Quality` as its keys.
        """
        try:
            quality = parse_quality(given)
        except (TypeError, ValueError) as error:
            return {"mechanism": self._backend.mechanism, "in_place": False, "why": str(error), "pairs": []}
        self._note_bypasses()
        self._update_nodes(places)
        # A pair that cannot be degraded only because a node is down stays part of the fault, and waits for the restart.
        obstacles = {pair: self._unavailable_reason(*pair) for pair in pairs}
        waiting = {pair: wait_reason for pair, why in obstacles.items() if why and (wait_reason := down_node_message(places, *pair))}
        possible = tuple(pair for pair in pairs if not obstacles[pair] or pair in waiting)
        self._refresh_neighbours(pair for pair in pairs if not obstacles[pair])
        start = time.monotonic()
        # Install the fault only if at least one pair can be degraded now.
        if len(possible) > len(waiting):
            self._faults[token] = Shape(possible, quality, start, {})
            try:
                self._claim(token)
                self._install()
            except OSError:
                self._faults.pop(token)
                self._reinstall()
                raise
        took_ms = (time.monotonic() - start) * 1e3
        if token in self._faults and (quality.hold or self._limits_rate()):
            self._faults[token].base.update(self._counts())  # for `_list_overflowed` and `_explain_unheld`
        results = self._verify(token, pairs, {**obstacles, **waiting})
        for pair in results:  # a link to a node that is down cannot be verified yet; `reapply` degrades it after the restart
            if (pair["src"], pair["dst"]) in waiting:
                pair["waits"] = pair.pop("why")
        if token in self._faults:
            self._faults[token].base.update(self._backend.counts())  # so that our own probes are not counted
        reasons = [pair["why"] for pair in results if pair.get("why")] or ([] if is_verified(results) else list(waiting.values()))
        evidence = {
            "mechanism": self._backend.mechanism,
            "in_place": is_verified(results),
            "quality": {key: value for key, value in quality._asdict().items() if value},
            "pairs": results,
            "took_ms": round(took_ms, 2),
        }
        return {**evidence, **({"why": "; ".join(dict.fromkeys(reasons))} if reasons else {})}

    def undo(self, token: str) -> dict[str, Any]:
        """End the fault with id `token` and return the evidence. It counts as exercised if it affected the nodes' own packets."""
        shape = self._faults.get(token)
        if shape is None:
            return {"exercised": False, "in_place": True, "pairs": []}
        self.tick()  # a last renewal shows whether the fault is still there
        counts = self._counts()
        results = [self._packet_statistics(shape, pair, counts) for pair in shape.pairs]
        self._faults.pop(token)
        interruption = self._interruptions.pop(token, "")
        try:
            self._install()
        except OSError:
            self._reinstall()
            raise
        self._refresh_neighbours(shape.pairs)
        # Verify the recovery, on the paths that no other fault still degrades or blocks.
        still_degraded = self._desired_state().keys() | self._others.degraded
        paths = [path for pair in shape.pairs for path in self._paths(*pair) if (path.source, path.destination) not in still_degraded]
        measurements, _ = measure(
            dict.fromkeys([path for path in paths if (path.source, path.destination) not in self._all_blocked()], Quality())
        )
        reasons = [describe_unhealthy(f"{path.source} to {path.destination}", measurement) for path, measurement in measurements.items()]
        expected_counters = {
            COUNTER_BY_EFFECT[name] for name, value in shape.quality._asdict().items() if value and name in COUNTER_BY_EFFECT
        }
        exercised = any(pair["packets"].get(name) for pair in results for name in expected_counters) and not interruption
        evidence: dict[str, Any] = {
            "exercised": exercised,
            "in_place": not any(reasons),
            "pairs": results,
            "idle": [[pair["src"], pair["dst"]] for pair in results if not any(map(pair["packets"].get, ("seen", "held")))],
            "lasted_s": round(time.monotonic() - shape.since, 3),
        }
        why = interruption or next((why for why in reasons if why), "")
        return {**evidence, **({"why": why} if why else {}), **({"unverified": interruption} if interruption else {})}

    def list_waiting(self) -> list[tuple[str, str, list[tuple[int, float]]]]:
        """Return (source, destination, its bursts as (bytes, age), the oldest first) for each held link between two nodes."""
        return [(*link, [(size, age_s) for age_s, size, _ in bursts]) for link, bursts in self._find_bursts().items()]

    def release(self, counts: dict[Pair, int]) -> None:
        """Deliver this many of the oldest bursts of each held link between two nodes."""
        chosen = Counter(pair for link, bursts in self._find_bursts().items() for _, _, pair in bursts[: counts.get(link, 0)])
        if self._holder is not None:
            with self._recovering():
                self._holder.release(chosen)

    def _find_bursts(self) -> dict[Pair, list[tuple[float, int, AddressPair]]]:
        """Return the bursts of each held link as (age, bytes, addresses), the oldest first. Two nodes may share several networks."""
        links = sorted({link for shape in self._faults.values() if shape.quality.hold for link in shape.pairs})
        if not links or self._holder is None:
            return {}
        with self._recovering():
            waiting = self._holder.list_waiting()
        bursts = {link: [(age, size, pair) for pair in self._address_pairs(*link) for size, age in waiting.get(pair, ())] for link in links}
        return {link: sorted(each, reverse=True) for link, each in bursts.items()}

    @contextlib.contextmanager
    def _recovering(self) -> Iterator[None]:
        """Record and repair a failure of the mechanism before the error is passed on."""
        try:
            yield
        except OSError as error:
            self._recover(error)
            raise

    def reapply(self, places: dict[str, Any]) -> None:
        """Degrade the links of restarted nodes, which have a new namespace, a new port and possibly a new address."""
        affected_nodes = {node for shape in self._faults.values() for pair in shape.pairs for node in pair}
        if affected_nodes & set(places):
            self._note_bypasses()
            self._update_nodes(places)
            self._install()

    def tick(self) -> None:
        """Renew the leases, extend the faults to new interfaces, and recover if the mechanism has stopped working. Called every second."""
        if not self._faults:
            return
        self._note_bypasses()
        self._topology.refresh()
        try:
            self._backend.tick()
            if self._desired_state() != self._applied:
                self._install()
            else:
                self._start_watching()
        except (OSError, NftError) as error:
            self._recover(error)

    def _note_bypasses(self) -> None:
        """Mark the faults that something has bypassed since the last call."""
        for link, reason in {**self._audit.check(self._counts), **self.watch.take_bypasses()}.items():
            for token, shape in self._faults.items():
                if link in shape.pairs:
                    self._interruptions.setdefault(token, reason)

    def _list_links(self) -> list[Pair]:
        return sorted({pair for shape in self._faults.values() for pair in shape.pairs})

    def _start_watching(self) -> None:
        """Bring the lookouts up to date. The mechanism must cover all links by now."""
        links = self._list_links()
        self.watch.set_lookouts([lookout for link in links for lookout in self._list_lookouts(link)])
        self._follow_ports(links)
        if not links:
            self.watch.close()

    def _list_lookouts(self, link: Pair) -> list[Lookout]:
        ports = {self._applied[pair].destination for pair in self._address_pairs(*link) if pair in self._applied}
        return list_bridge_lookouts(self._topology, link, ports, self._backend.queues_at_port)

    def _follow_ports(self, links: list[Pair]) -> None:
        self.watch.follow_ports(dict.fromkeys(links, self._held if self._backend.holds_addresses else ()))

    def _start_audit(self) -> None:
        audited = self._list_links() if self._backend.queues_at_port else []
        pairs = {link: [pair for pair in self._address_pairs(*link) if pair in self._applied] for link in audited}
        self._audit.start(self._topology, pairs, self._applied, self._backend.counts)

    @property
    def queued_pairs(self) -> set[AddressPair]:
        """The pairs whose frames wait in a queue behind the bridge's rules."""
        return set(self._applied) if self._backend.queues_at_port else set()

    def _reinstall(self) -> None:
        """Reinstall the remaining faults after a new set was refused, which may have removed their effects too."""
        try:
            self._install()
        except OSError as error:
            self._recover(error)

    def _recover(self, error: Exception) -> None:
        """Degrade the links again after the mechanism failed, and record the interruption for every active fault."""
        self._interruptions.update(dict.fromkeys(self._faults, str(error)))
        with contextlib.suppress(OSError, NftError):  # the faults no longer count, and the next tick tries again
            self._install()

    def _counts(self) -> dict[AddressPair, dict[str, int]]:
        try:
            return self._backend.counts()
        except OSError as error:
            self._recover(error)
            return {}

    @property
    def fault_ids(self) -> list[str]:
        """The ids of the active faults."""
        return list(self._faults)

    @property
    def degraded_pairs(self) -> set[AddressPair]:
        """The address pairs that are currently degraded, so that their packets may be late or lost."""
        return set(self._desired_state())

    def _claim(self, token: str) -> None:
        """Announce this fault's links. Raise OSError if another harness degrades them, because both would deliver each packet."""
        desired = self._desired_state()
        fault_pairs = {pair for node_pair in self._faults[token].pairs for pair in self._address_pairs(*node_pair)}
        # A mechanism that takes over a whole port also conflicts with other links to the same destination.
        same_port = {
            pair for pair in self._others.degraded if self._backend.by_port and pair[1] in {destination for _, destination in fault_pairs}
        }
        runs = self._others.announce_degraded(desired, fault_pairs | same_port)
        if runs:
            raise OSError(f"another harness (run {runs}) is degrading these links: try again when its fault has ended")

    def _install(self) -> None:
        desired = self._desired_state()
        # Ending links must not be watched any longer. The others must not either, since a change of mechanism leaves a short gap.
        self.watch.keep_only(())
        self._audit.stop()
        self._held, self._applied = set(self._applied), {}
        self._backend.set_degraded(desired)
        self._applied = desired
        self._start_watching()
        self._start_audit()
        if not self._others.announce_degraded(desired):
            self.sync_foreign_blocks()

    def sync_foreign_blocks(self) -> None:
        """Stop delivering on links that other harnesses block. Called on every sweep."""
        blocked_by_others = self._others.blocked & set(self._desired_state())
        if blocked_by_others != self._dropped:
            with contextlib.suppress(OSError):  # `tick` will notice the failure
                self._backend.set_blocked(self._blocked_by_us() | blocked_by_others)
                self._others.announce_dropped(blocked_by_others)
                self._dropped = blocked_by_others

    def _all_blocked(self) -> set[AddressPair]:
        return self._blocked_by_us() | self._others.blocked

    def set_blocked(self, pairs: set[AddressPair]) -> None:
        """Tell the mechanism which pairs this run blocks, so that it does not deliver their queued packets."""
        with contextlib.suppress(OSError):  # `tick` will notice the failure
            self._backend.set_blocked(pairs | self._dropped)

    def describe_active(self) -> list[str]:
        """Return a description of each link that this run degrades."""
        return [f"the link from {source} to {destination} is degraded" for source, destination in sorted(self._counts())]

    def _update_nodes(self, places: dict[str, Any]) -> None:
        self._topology.update(places)
        for node, place in places.items():
            try:
                self._ports[node] = ports_of(place["netns"])
            except FileNotFoundError:  # the node has just gone down
                self._ports[node] = {}
        for node, ports in self._ports.items():  # nobody tells us that a node has gone down
            self._ports[node] = {address: port for address, port in ports.items() if port.number in self._topology.interfaces}

    def _address_pairs(self, source: str, destination: str) -> list[AddressPair]:
        """Return the address pairs of two nodes on the networks that they share."""
        at_source, at_destination = self._places[source]["addresses"], self._places[destination]["addresses"]
        # Pair the addresses by network name, then keep the pairs of one family (IPv6 addresses contain a colon).
        candidates = [(normalize_address(a), normalize_address(b)) for m, a in at_source for n, b in at_destination if m == n]
        return [(a, b) for a, b in candidates if (":" in a) == (":" in b)]

    def _unavailable_reason(self, source: str, destination: str) -> str:
        for node in (source, destination):
            if not self._places[node]["netns"]:
                return f"{node} currently has no network namespace"
        pairs = self._address_pairs(source, destination)
        if not pairs and not self._places[source].get("published") and not self._places[destination].get("published"):
            return f"{source} and {destination} share no network, or one of them has no address at present"
        for pair in pairs:
            for node, address in zip((source, destination), pair):
                if address not in self._ports[node]:
                    return f"{source} and {destination}: {no_port_error(address).strerror}"
        return ""

    def _desired_state(self) -> dict[AddressPair, DegradedLink]:
        """Return the combined quality and the bridge ports of each address pair that an active fault degrades."""
        qualities_by_pair: dict[AddressPair, list[Quality]] = {}
        ports: dict[AddressPair, tuple[Port, Port, tuple[bytes, ...]]] = {}
        for shape in self._faults.values():
            for source, destination in shape.pairs:
                for a, b in self._address_pairs(source, destination):
                    source_port, destination_port = self._ports[source].get(a), self._ports[destination].get(b)
                    if (
                        source_port is not None and destination_port is not None
                    ):  # a node that is down has no port; `reapply` is called after its restart
                        qualities_by_pair.setdefault((a, b), []).append(shape.quality)
                        ports[a, b] = (source_port, destination_port, self._topology.list_all_macs(destination))
        return {pair: DegradedLink(combine_qualities(qualities), *ports[pair]) for pair, qualities in qualities_by_pair.items()}

    def _paths(self, source: str, destination: str) -> list[ProbePath]:
        at_source, at_destination = self._places[source]["netns"], self._places[destination]["netns"]
        return [
            ProbePath(a, b, at_source, at_destination) for a, b in self._address_pairs(source, destination) if can_probe(a) and can_probe(b)
        ]

    def _refresh_neighbours(self, links: Iterable[Pair]) -> None:
        faulty = self.degraded_pairs | self._others.degraded | self._all_blocked()
        refresh_neighbours([path for link in links for path in self._paths(*link)], faulty)

    def _limits_rate(self) -> bool:
        return any(link.quality.rate_kbit for link in self._applied.values())

    def _list_overflowed(self, token: str) -> set[AddressPair]:
        """Return the pairs on which a rate limit's full queue has dropped packets since this fault began."""
        if token not in self._faults or not self._limits_rate():
            return set()
        base = self._faults[token].base
        return {pair for pair, counts in self._counts().items() if counts["overflowed"] > base.get(pair, {}).get("overflowed", 0)}

    def _explain_unheld(self, token: str, probed: Iterable[ProbePath]) -> dict[ProbePath, str]:
        """Return a reason for each path on which a new hold has caught nothing. Missing probes alone would also fit a broken link."""
        if token not in self._faults or not self._faults[token].quality.hold:
            return {}
        counts, base = self._counts(), self._faults[token].base
        pairs = {path: (path.source, path.destination) for path in probed}
        unheld = [path for path, pair in pairs.items() if counts.get(pair, {}).get("held", 0) <= base.get(pair, {}).get("held", 0)]
        return {path: f"{path.source} to {path.destination}: the probes were lost instead of held" for path in unheld}

    def _verify(self, token: str, pairs: list[tuple[str, str]], obstacles: dict[tuple[str, str], str]) -> list[dict[str, Any]]:
        """Send probe bursts over the links and return the evidence for each pair of nodes.

        `obstacles` says for each pair why it could not be degraded, or has "". Blocked links are not probed. A pair's "proof" is "probe" if
        the measurement was conclusive, and "rule" if we only know that the effect was installed.
        """
        desired, blocked = self._desired_state(), self._all_blocked()
        paths = {
            pair: [] if obstacles[pair] else [p for p in self._paths(*pair) if (p.source, p.destination) not in blocked] for pair in pairs
        }
        qualities = {path: desired[path.source, path.destination].quality for each in paths.values() for path in each}
        measurements, failed = measure(qualities)
        overflowed = self._list_overflowed(token)
        failed |= self._explain_unheld(token, measurements)
        results = []
        for source, destination in pairs:
            checks = [
                _check_path(path, qualities[path], measurements[path], (path.source, path.destination) in overflowed)
                for path in paths[source, destination]
                if path in measurements
            ]
            mismatches = [check for check in checks if check.why]
            errors = [failed[path] for path in paths[source, destination] if path in failed]
            why = obstacles[source, destination] or next(iter([check.why for check in mismatches] + errors), "")
            is_probed = bool(checks) and all(check.is_conclusive for check in checks)
            pair: dict[str, Any] = {"src": source, "dst": destination, "in_place": not why, "proof": "probe" if is_probed else "rule"}
            if checks:
                pair["measured"] = (mismatches or checks)[0].measurement.summary()
            if why:
                pair["why"] = why
            results.append(pair)
        return results

    def _packet_statistics(self, shape: Shape, pair: tuple[str, str], counts: dict[AddressPair, dict[str, int]]) -> dict[str, Any]:
        """Sum the counters of a node pair's address pairs, counting only the packets since the fault began."""
        total: dict[str, int] = {}
        for addresses in self._address_pairs(*pair):
            base = shape.base.get(addresses, {})
            for name, number in counts.get(addresses, {}).items():
                total[name] = total.get(name, 0) + max(0, number - base.get(name, 0))
        return {"src": pair[0], "dst": pair[1], "packets": total}


class _PathCheck(NamedTuple):
    """A path's measurement, why it does not match the requested quality or "", and whether it would have shown every effect."""

    measurement: Measurement
    why: str
    is_conclusive: bool


def _check_path(path: ProbePath, quality: Quality, measurement: Measurement, overflowed: bool) -> _PathCheck:
    burst = burst_for(quality)
    mismatch = describe_mismatch(quality, burst, measurement, overflowed)
    why = f"{path.source} to {path.destination}: {mismatch}" if mismatch else ""
    return _PathCheck(measurement, why, is_conclusive(burst, quality) and not overflowed)
