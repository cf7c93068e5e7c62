"""Manages the faults that block links. One such fault is called a cut.

A fault names nodes, but a mechanism (nft, or else policy rules) takes the whole set of blocked address pairs at once. This module
translates between the two. Several faults may block the same pair, which is unblocked when the last one ends.

A cut is verified with probes, which should arrive before it and not after, and from then on by watching the nodes' own traffic
(`watch.py`). An nft block has a lease: it expires unless it is renewed. The mechanism's counters restart at each renewal, so dropped
packets are added up here.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, NamedTuple

from ..network.nft import AddressPair, NftError, Selector
from ..network.probe import ProbePath, ProbeResult, probe, refresh_neighbours
from ..undo.changes import UNDO_FUNCTIONS
from ..undo.ledger import Ledger
from .blackhole import KIND as BLACKHOLE
from .blackhole import BlackholeRules, rules_unavailable_reason
from .bridge_table import BridgeTable
from .other_harnesses import OtherHarnesses
from .receiver_table import InetTable
from .selection import Link, build_link, list_lookouts
from .selection import down_node_message as down_node_message
from .topology import Topology
from .watch import Watch

if TYPE_CHECKING:
    from .selection import BlockingMechanism

Pair = tuple[str, str]
Place = dict[str, Any]  # the harness's `Place` (a node's pids, namespace and addresses) as JSON
LAPSED = "its rules had expired or been removed when they were to be renewed"


class Cut(NamedTuple):
    """One fault: its links and its start time (time.monotonic)."""

    links: list[Link]
    since: float
    base: dict[Selector, int]  # the totals of dropped packets at the start


class Cuts:
    """Manages the blocked links of one run."""

    def __init__(self, ledger: Ledger, mechanism: BlockingMechanism) -> None:
        self._ledger, self._backend = ledger, mechanism
        self._others = OtherHarnesses(ledger.claims)
        self._faults: dict[str, Cut] = {}
        self._installed: set[Selector] = set()  # what the mechanism currently blocks
        self._topology = Topology()
        self.watch = Watch(self._topology)
        self._watched: set[Pair] = set()  # blocked links on which no frame from before the block can still be under way
        self._unverified: dict[str, str] = {}  # fault id -> what bypassed it, or why it lapsed
        self._suspended: set[str] = set()  # ids of flapping faults whose links are currently up
        self._netns: dict[str, str] = {}  # address -> namespace of its node
        self._totals: dict[Selector, int] = {}  # dropped packets over all renewals, excluding our own probes
        self._probes: dict[Selector, int] = {}  # our probes since the last renewal
        self._known_open: set[ProbePath] = set()  # paths on which probes arrived before they were blocked
        self._known_closed: set[AddressPair] = set()  # pairs on which no probe arrives even when we do not block them
        self.on_change: Callable[[set[AddressPair]], None] = lambda pairs: None  # called with the new set before it is applied
        self.degraded: Callable[[], set[AddressPair]] = set  # pairs with a degraded link, where a missing probe proves nothing
        self.queued: Callable[[], set[AddressPair]] = set  # pairs whose frames from before a block may still leave a queue behind it

    def block(self, token: str, pairs: list[Pair], places: dict[str, Place]) -> dict[str, Any]:
        """Block these directed pairs of nodes, and return the evidence (see `fault_backend.py`)."""
        self._note_bypasses()
        self._topology.update(places)
        self._update_links()
        links = [self._build_link(source, destination) for source, destination in pairs]
        blockable = [link for link in links if not link.why_not]
        blocked_by_us, blocked_by_others = self._desired_pairs(), self._others.blocked
        # Probe first: a missing probe afterwards proves something only if the path was open before.
        unblocked_paths = [
            path for link in blockable for path in link.paths if (path.source, path.destination) not in blocked_by_us | blocked_by_others
        ]
        probe_result = probe(unblocked_paths, expect_arrival=True)
        self._note_closed(unblocked_paths, probe_result)
        open_before = probe_result.arrived | self._known_open
        start = time.monotonic()
        base = dict(self._totals)
        if blockable:
            self._faults[token] = Cut(blockable, start, base)
            self._install(also=any(each in self._installed for link in blockable for each in link.selectors))
        applied_ns = time.monotonic_ns()
        base.update(self._totals)  # exclude what older faults had dropped, which the renewal has just counted
        # Verify the cut: read the rules back, wait for other harnesses' forwarders to stop delivering, and probe again.
        installed_pairs = self._backend.installed(self._desired_selectors())
        still_delivered = self._others.wait_until_dropped(pair for link in blockable for pair in link.addresses)
        paths = [path for link in blockable for path in link.paths if (path.source, path.destination) not in blocked_by_others]
        probes_after = probe(paths, expect_arrival=False)
        self.note_probes({(path.source, path.destination): number for path, number in probes_after.sent.items()})
        self._known_open = open_before
        self.start_watching(token)
        results = [self._link_evidence(link, installed_pairs, open_before, probes_after.arrived, still_delivered) for link in links]
        reasons = [pair["why"] for pair in results if pair.get("why")] or [
            link.waits for link in links if not is_verified(results) and link.waits
        ]
        evidence = {
            "mechanism": self._backend.mechanism,
            "in_place": is_verified(results),
            "pairs": results,
            "took_ms": round(applied_ns / 1e6 - start * 1e3, 2),
            "applied_ns": applied_ns,
        }
        return {**evidence, **({"why": "; ".join(dict.fromkeys(reasons))} if reasons else {})}

    def undo(self, token: str) -> dict[str, Any]:
        """End the fault with id `token` and return the evidence.

        It counts as exercised if the nodes' own packets were dropped. Pairs that sent none are listed as "idle".
        """
        if token not in self._faults:
            return {"exercised": False, "in_place": True, "pairs": []}
        try:  # an interface may have been added since the last tick
            self._topology.refresh()
            self.start_watching()
        except OSError as error:
            self._unverified.setdefault(token, f"the nodes' interfaces could not be read: {error}")
        self._note_bypasses()
        cut = self._faults.pop(token)
        self._suspended.discard(token)
        start = time.monotonic()
        lapse = self._install()
        took_ms = (time.monotonic() - start) * 1e3
        unverified = self._unverified.pop(token, "") or lapse
        if not self._faults:
            self.watch.close()
        results = []
        for link in cut.links:
            dropped = sum(self._totals.get(pair, 0) - cut.base.get(pair, 0) for pair in (*link.selectors, *link.former))
            results.append({"src": link.source, "dst": link.destination, "dropped": max(0, dropped), **self._foreign_block_note(link)})
        # Verify the recovery: probes must arrive again, unless something else explains their absence.
        unprovable = self._unprovable()
        paths = [path for link in cut.links for path in link.paths if (path.source, path.destination) not in unprovable]
        refresh_neighbours(paths, unprovable)
        probe_result = probe(paths, expect_arrival=True)
        unanswered = [path for path in paths if path not in probe_result.arrived and path not in probe_result.failed]
        idle = [[pair["src"], pair["dst"]] for pair in results if not pair["dropped"]]
        evidence: dict[str, Any] = {
            "exercised": len(idle) < len(results),
            "in_place": not unanswered,
            "pairs": results,
            "idle": idle,
            "lasted_s": round(time.monotonic() - cut.since, 3),
            "took_ms": round(took_ms, 2),
            **({"unverified": unverified} if unverified else {}),
        }
        if unanswered:
            evidence["why"] = f"probes from {unanswered[0].source} to {unanswered[0].destination} still do not arrive"
        return evidence

    def _foreign_block_note(self, link: Link) -> dict[str, Any]:
        """Return {"note": ...} if another harness still blocks the link, otherwise {}."""
        runs = self._others.runs_affecting(link.addresses, "cut")
        return {"note": f"another harness (run {', '.join(runs)}) still blocks it"} if runs else {}

    def _unprovable(self) -> set[AddressPair]:
        """Return the pairs on which a missing probe would currently prove nothing."""
        return self._desired_pairs() | self.degraded() | self._known_closed | self._others.blocked | self._others.degraded

    def _note_closed(self, unblocked_paths: list[ProbePath], probe_result: ProbeResult) -> None:
        """Remember the pairs on which no probe arrived before the fault, say because of a firewall. None need arrive after it either."""
        for path in unblocked_paths:
            pair = (path.source, path.destination)
            if path in probe_result.arrived:
                self._known_closed.discard(pair)
            elif path in probe_result.sent and path not in probe_result.failed and pair not in self.degraded() | self._others.degraded:
                self._known_closed.add(pair)

    def suspend(self, token: str, suspended: bool) -> None:
        """Unblock a fault's links temporarily if `suspended` is true, or block them again. Then call `start_watching` a moment later."""
        self._note_bypasses()
        (self._suspended.add if suspended else self._suspended.discard)(token)
        self._install()

    def paths(self, token: str) -> list[ProbePath]:
        """Return the paths of a fault that can be probed, excluding those that any fault currently blocks or degrades."""
        unprovable = self._unprovable()
        cut = self._faults.get(token)
        paths = [path for link in cut.links for path in link.paths] if cut is not None else []
        return [path for path in paths if (path.source, path.destination) not in unprovable]

    def start_watching(self, token: str = "") -> None:
        """Watch the links of a fault that has taken effect, and bring the lookouts of all watched links up to date."""
        if token in self._faults and token not in self._suspended:
            self._watched |= {link.nodes for link in self._faults[token].links}
        # Frames that netem or another harness's forwarder took in before the block are delivered after it.
        queued = self.queued() | self._others.degraded if self.on_bridge else set()
        links = {link.nodes: link for cut in self._faults.values() for link in cut.links}
        watched = [nodes for nodes in sorted(self._watched) if not queued.intersection(links[nodes].addresses)]
        self.watch.set_lookouts([lookout for nodes in watched for lookout in list_lookouts(self._topology, self._backend, nodes)])
        if isinstance(self._backend, BridgeTable) or not self._backend.on_host:
            self.watch.follow_ports({nodes: link.held_before for nodes, link in links.items()})

    @contextlib.contextmanager
    def unwatched(self) -> Iterator[None]:
        """Do not watch during a block in which we inject frames in the nodes' names."""
        self.watch.keep_only(())
        try:
            yield
        finally:
            self.start_watching()

    def _note_bypasses(self) -> None:
        """Mark the faults that something has bypassed since the last call."""
        for nodes, reason in self.watch.take_bypasses().items():
            for token, cut in self._faults.items():
                if any(link.nodes == nodes for link in cut.links):
                    self._unverified.setdefault(token, reason)

    def tick(self) -> None:
        """Renew all leases, and extend the faults to the nodes' new addresses and interfaces. Raise an error if that fails."""
        if self._faults:
            self._topology.refresh()
            self._renew()

    def reapply(self, places: dict[str, Any]) -> None:
        """Immediately block the new addresses and namespaces of restarted nodes."""
        if {node for cut in self._faults.values() for link in cut.links for node in link.nodes} & set(places):
            self._topology.update(places)
            self._renew()

    def learn(self, identities: dict[str, Any]) -> None:
        """On an ssh host, take note of all hosts' current addresses (see `Topology.learn`)."""
        added = self._topology.learn(identities)
        if self._faults:
            self.watch.report_added_addresses(self._watched, added)
            self.watch.keep_only(())  # an address may have moved to a node that is not blocked
            self._renew()

    def _renew(self) -> None:
        self._note_bypasses()
        self._update_links()
        self._install(also=True)
        self.start_watching()

    def _update_links(self) -> None:
        for token, cut in self._faults.items():
            self._faults[token] = cut._replace(links=[self._updated(link, cut) for link in cut.links])

    def _updated(self, link: Link, cut: Cut) -> Link:
        """Return the link with its nodes' current selectors, carrying its drop count over.

        A node that is down keeps its old ones, unless a stranger may take its address.
        """
        if any(self._topology.places[node].get("lost_address") for node in link.nodes):
            return link._replace(addresses=(), paths=(), others=(), former=tuple(dict.fromkeys((*link.former, *link.selectors))))
        new_link = self._build_link(*link.nodes)
        if new_link.why_not and not new_link.is_apart:
            self.watch.report(link.nodes, new_link.why_not)
        if new_link.why_not or not new_link.selectors or new_link.selectors == link.selectors:
            return link
        # Keep the old selectors' counts, which the next renewal collects, under the link's name.
        for selector in set(new_link.selectors) - set(link.selectors) - set(link.former):
            cut.base[selector] = self._totals.get(selector, 0)
        former = tuple(dict.fromkeys(each for each in (*link.former, *link.selectors) if each not in new_link.selectors))
        return new_link._replace(former=former, held_before=link.addresses)

    @property
    def on_bridge(self) -> bool:
        """Whether links are blocked by nft on the bridge."""
        return isinstance(self._backend, BridgeTable)

    @property
    def blocked_pairs(self) -> set[AddressPair]:
        """The address pairs that are currently blocked."""
        return self._desired_pairs()

    @property
    def fault_ids(self) -> list[str]:
        """The ids of the active faults."""
        return list(self._faults)

    def describe_active(self) -> list[str]:
        """Return a description of each pair whose packets are being dropped."""
        try:
            selectors = set(self._backend.counts())
        except NftError:
            return []  # without the table nothing is dropped
        pairs = sorted(each for each in selectors if len(each) == 2 and each[0] != "mac")
        described = [f"packets from {source} to {destination} are dropped" for source, destination in pairs]
        return described or ["packets between nodes are dropped"] * bool(selectors)

    def _build_link(self, source: str, destination: str) -> Link:
        link = build_link(self._topology, self._backend, source, destination)
        self._netns.update({address: self._topology.places[destination]["netns"] for _, address in link.addresses})
        self._netns.update({address: self._topology.places[source]["netns"] for address, _ in link.addresses})
        return link

    def protect(self, connections: list[list[Any]]) -> None:
        """On an ssh host, protect these ssh connections from being blocked."""
        if not isinstance(self._backend, BridgeTable):
            self._backend.protect(connections)

    def note_probes(self, sent: dict[AddressPair, int]) -> None:
        """Record probes that were sent on blocked pairs, so that they are not counted as the nodes' own packets."""
        for pair, number in sent.items():
            counted = self._backend.get_counted_pair(pair) if isinstance(self._backend, InetTable) else pair
            self._probes[counted] = self._probes.get(counted, 0) + number

    def restart_count(self, token: str) -> None:
        """Count a fault's dropped packets from now on, because probes of unknown number were among those so far."""
        if token in self._faults:
            self._install(also=True)
            self._faults[token].base.update(self._totals)

    def _list_blocked_links(self) -> list[Link]:
        return [link for token, cut in self._faults.items() if token not in self._suspended for link in cut.links]

    def _desired_pairs(self) -> set[AddressPair]:
        return {pair for link in self._list_blocked_links() for pair in link.addresses}

    def _desired_selectors(self) -> set[Selector]:
        return {selector for link in self._list_blocked_links() for selector in link.selectors}

    def _install(self, also: bool = False) -> str:
        """Install the current selectors, after adding the mechanism's counters to the totals. Return why the old ones had lapsed, or "".

        If selectors are only being added to the bridge's table, the existing ones are left alone. Pass `also=True` to renew their leases
        and collect their counters as well.
        """
        try:
            return self._try_install(also)
        except NftError:
            if isinstance(self._backend, BlackholeRules) or self._backend.exists():
                raise
            self._backend.create()  # somebody has flushed the firewall
            return self._try_install(also=True)

    def _try_install(self, also: bool) -> str:
        pairs, wanted = self._desired_pairs(), self._desired_selectors()
        self._watched &= {link.nodes for link in self._list_blocked_links()}
        self.watch.keep_only(self._watched)
        self._others.announce_blocked(pairs)
        self.on_change(pairs)
        added = wanted - self._installed
        if isinstance(self._backend, BridgeTable) and added and self._installed <= wanted and not also:
            self._backend.add(added)
            self._installed = wanted
            return ""
        missing = self._installed - self._accumulate_counts()
        # Policy rules have no lease, and vanish with the namespace of a node that is down.
        lapse = LAPSED if missing and not isinstance(self._backend, BlackholeRules) else ""
        for token, cut in self._faults.items():
            if lapse and any(missing.intersection(link.selectors) for link in cut.links):
                self._unverified.setdefault(token, lapse)
        if isinstance(self._backend, BlackholeRules):
            self._install_rules(self._backend, pairs)
        else:
            self._backend.set_blocked(wanted, self._netns)
        self._installed = wanted
        return lapse

    def _install_rules(self, rules: BlackholeRules, wanted: set[AddressPair]) -> None:
        """Install policy rules. They have no lease, so they are recorded in the ledger for as long as they exist."""
        recorded: dict[str, set[str]] = {
            key: set(undo_data) for (kind, key), undo_data in self._ledger.changes.items() if kind == BLACKHOLE
        }
        sources: dict[str, set[str]] = {}
        for source, destination in wanted:
            sources.setdefault(self._netns.get(destination, ""), set()).add(source)
        # The ledger must cover every rule that may exist. So record the old and the new sources before the change, and drop
        # the old ones only after it.
        for netns, new in sources.items():
            if not new <= recorded.get(netns, set()):
                self._ledger.record_change(BLACKHOLE, netns, sorted(new | recorded.get(netns, set())))
        rules.set_blocked(wanted, self._netns, self._others.blocked)
        for netns, old in recorded.items():
            if netns not in sources:
                self._ledger.record_undone(BLACKHOLE, netns)
            elif old - sources[netns]:
                self._ledger.record_change(BLACKHOLE, netns, sorted(sources[netns]))

    def _accumulate_counts(self) -> set[Selector]:
        """Add the mechanism's counters to the totals, less our own probes, and return what has one. Call this before they are reset."""
        counts = self._backend.counts()
        for pair, packets in counts.items():
            probe_count = self._probes.get(pair, 0)
            self._totals[pair] = self._totals.get(pair, 0) + max(0, packets - probe_count)
        self._probes.clear()
        return set(counts)

    def _link_evidence(
        self,
        link: Link,
        installed_pairs: set[Selector],
        arrived_before: set[ProbePath],
        arrived_after: set[ProbePath],
        still_delivered: dict[AddressPair, str],
    ) -> dict[str, Any]:
        """Return the evidence for one link.

        Its "proof" is "probe" if all its paths were open before the fault, so that the missing probes mean something. Otherwise it is
        "rule": we know only that the block was installed.
        """
        pair: dict[str, Any] = {"src": link.source, "dst": link.destination}
        if link.waits:
            return {**pair, "in_place": False, "waits": link.waits}
        why = link.why_not
        if not why and not set(link.selectors) <= installed_pairs:
            why = f"the rule for {link.source} to {link.destination} does not read back from the kernel"
        runs = sorted({still_delivered[pair] for pair in link.addresses if pair in still_delivered})
        if not why and runs:
            why = (
                f"{link.source} to {link.destination}: another harness (run {runs[0]}) is degrading this link and still "
                "delivers its packets"
            )
        if not why and any(path in arrived_after for path in link.paths):
            why = f"{link.source} to {link.destination}: the probes still got through"
        proved = bool(link.paths) and all(path in arrived_before for path in link.paths)
        return {**pair, "in_place": not why, "proof": "probe" if proved else "rule", **({"why": why} if why else {})}


def is_verified(pair_evidence: list[dict[str, Any]]) -> bool:
    """Return True if the fault is verified on every pair that is not waiting for a node, and not all pairs are waiting."""
    return all(pair["in_place"] or pair.get("waits") for pair in pair_evidence) and (
        not pair_evidence or any(pair["in_place"] for pair in pair_evidence)
    )


def _remove_table(run: str, undo_data: object) -> None:
    try:
        BridgeTable(run, 0).remove()
    except NftError as error:
        raise OSError(str(error)) from error


UNDO_FUNCTIONS["bridge-table"] = _remove_table


def choose_blocking_mechanism(run: str, lease_s: float, ledger: Ledger) -> tuple[BridgeTable | BlackholeRules | None, str]:
    """Return (the first mechanism that works here or None, why the better ones do not work or "")."""
    table = BridgeTable(run, lease_s)
    try:
        ledger.record_change("bridge-table", run, None)
        table.create()
        return table, ""
    except (NftError, OSError, ValueError) as error:
        ledger.record_undone("bridge-table", run)
        nft_error = str(error)
    rules_error = rules_unavailable_reason()
    return (BlackholeRules(), nft_error) if not rules_error else (None, f"{nft_error}; {rules_error}")
