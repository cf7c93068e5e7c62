"""Measures whether the replicas converge after a heal, and how long that takes. Only `identical_replicas` makes that a promise.

A quorum read hides writes that a replica missed, so only comparing the replicas shows whether repairs work. All nodes are compared once a
second, and four times a second after a heal until they are equal. The wait after a comparison is at least ten times its duration, so a
large database is compared less often. A heal interrupts that wait, and the first waits after it are shorter.

The load continues after a heal, so some keys always differ briefly. A difference is attributed to the faults if two consecutive comparisons
after the heal find it, and counts as repaired once one comparison finds the entry equal. The last comparison comes after the load has ended
and the system has settled, so entries that differ then stay different.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import msgspec

from splitbrain.harness.clusters.replicas.differences import ReplicaSnapshot, find_differences, format_difference, snapshot_replicas
from splitbrain.harness.core.events.replicas import ConvergenceResult, Difference, Entry, HealedPeriod
from splitbrain.harness.core.op import FAIL, INVOKE, Op
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util import clock

POLL_INTERVAL_S, DIVERGED_POLL_INTERVAL_S = 1.0, 0.25
CONFIRM_DELAY_S = 0.05  # after the first comparison, so that pending writes can arrive
WAIT_FACTOR = 10  # minimum wait, in multiples of a comparison's duration
# Per node. Comparing more would delay the clients and the verdict, so it is only done when the final reads wait for the replicas.
MAX_ENTRIES = 100_000
TOO_LARGE_REASON = f"it held more than {MAX_ENTRIES:,} entries, too many to compare"
DUMP_TIMEOUT_S = 1.0  # for one node, also if it is paused
LAST_DUMP_TIMEOUT_S = 5.0  # no fault is active by then, and a slow client may need this long for all of a run's keys
MAX_EXAMPLES, MAX_LIST_ELEMENTS = 8, 20  # number of stored keys, and of elements in a list
MAX_HEALS_SHOWN = 4  # number of latest heals in the report


class ConvergenceMonitor:
    """Compares the replicas during a run. Run `watch` alongside the load, pass nemesis operations to `observe`, then `conclude`."""

    def __init__(self, target: Target, accesses: Sequence[Access], prefix: str, now: Callable[[], int]) -> None:
        self.target, self.accesses, self.prefix, self.now = target, accesses, prefix, now
        self.nodes = [access.node for access in accesses]
        self.controllers: Sequence[str] = ()  # these are not dumped, but `holders` still gets all nodes
        self.result = ConvergenceResult()
        self.active_faults: dict[Any, Any] = {}  # active faults: index of the invocation -> process
        self.heal: HealedPeriod | None = None  # the last one; None before the first fault
        self.had_fault = False  # whether a fault has taken effect since the last heal
        self.healed_event = asyncio.Event()
        self.unrepaired: set[Entry] = set()  # entries that differed after this heal and have not been equal since
        self.compared = 0  # comparisons since this heal in which all nodes answered
        self.comparison_count = 0  # comparisons in the whole run
        self.apart: list[Difference] = []  # the differences in the last comparison
        self.still_s = 0.0  # time between the first and the last comparison with exactly these differences
        self.waited_for = False  # whether final reads wait for the replicas
        self._changed_s = 0.0

    def observe(self, op: Op) -> None:
        """Update the set of active faults from a nemesis operation."""
        if op.f != "heal" and op.type == INVOKE:
            self.active_faults[op.index] = op.process
            return
        value = op.value if isinstance(op.value, dict) else {}
        # A completed heal ends the fault that its `of` names, or all faults.
        if op.f == "heal" and op.type != INVOKE:
            ended = [index for index in self.active_faults if value.get("of") in (index, "all")]
        elif op.f != "heal" and (op.type == FAIL or op.f == "restart" or value.get("over")):  # faults without lasting effect
            ended = [index for index, process in self.active_faults.items() if process == op.process]
        else:
            return
        for index in ended:
            del self.active_faults[index]
        self.had_fault |= bool(ended) and (op.f == "heal" or op.type != FAIL)  # a refused fault had no effect
        # The last active fault has ended, so a new period without faults begins.
        if self.had_fault and not self.active_faults:
            self.heal, self.compared, self.had_fault = HealedPeriod(round(self.now() / 1e9, 2)), 0, False
            self.result.heals.append(self.heal)
            self.healed_event.set()

    @property
    def silent(self) -> Mapping[str, str]:
        """Nodes that did not answer in the last comparison, with the reason."""
        return self.result.silent

    @property
    def current_heal(self) -> HealedPeriod | None:
        """The last heal, or None while a fault is active."""
        return None if self.active_faults else self.heal

    async def watch(self) -> None:
        """Compare until cancelled."""
        while True:
            begun = self.now()
            if self.waited_for or not self._find_large_nodes():
                await self._compare()
            poll_fast = self.waited_for or (self.current_heal is not None and self.current_heal.equal_after_s is None)
            every_s = POLL_INTERVAL_S if not poll_fast else CONFIRM_DELAY_S if self.compared == 1 else DIVERGED_POLL_INTERVAL_S
            wait_factor = (
                min(WAIT_FACTOR, self.compared) if poll_fast and not self.result.silent else WAIT_FACTOR
            )  # short waits at first, then longer ones
            try:
                await asyncio.wait_for(self.healed_event.wait(), max(every_s, wait_factor * (self.now() - begun) / 1e9))
            except TimeoutError:
                continue
            self.healed_event.clear()

    async def conclude(self) -> ConvergenceResult:
        """Make the last comparison and return the result."""
        result = self.result
        if not self.waited_for and (large := self._find_large_nodes()):
            result.silent = dict.fromkeys(large, TOO_LARGE_REASON)
            return result
        differences = await self._compare(LAST_DUMP_TIMEOUT_S)
        result.still, result.still_keys = sum(len(each.entries) for each in differences), len(differences)
        result.unchanged_s = round(self.still_s, 2) if differences else 0.0
        result.examples = [each.truncate(MAX_LIST_ELEMENTS) for each in differences[:MAX_EXAMPLES]]
        return result

    def _find_large_nodes(self) -> list[str]:
        """Return the nodes that held more than MAX_ENTRIES entries in the last comparison."""
        return [node for node, course in self.result.held.items() if course[-1][1] > MAX_ENTRIES]

    async def _compare(self, limit_s: float = DUMP_TIMEOUT_S) -> list[Difference]:
        heal, begun_s, at_s = self.current_heal, clock.monotonic(), self.now() / 1e9
        replicas = [access for access in self.accesses if access.node.name not in self.controllers]
        snapshot = await snapshot_replicas(self.target, replicas, self.prefix, limit_s)
        self.result.record_sizes(at_s, self.now() / 1e9, snapshot.dumps)
        differences = await asyncio.to_thread(
            find_differences, snapshot.dumps, self.target, self.nodes
        )  # so that the clients' ops continue
        entries = {entry for each in differences for entry in each.entries}
        if differences != self.apart or not self.comparison_count:
            self.apart, self._changed_s = differences, begun_s
        self.comparison_count, self.still_s = self.comparison_count + 1, begun_s - self._changed_s
        self.result.keys = len(set().union(*snapshot.dumps.values()))
        self.result.record_differences(at_s, len(entries))
        self.result.silent = dict(snapshot.silent)
        if heal is not None and heal is self.current_heal:  # otherwise a fault or heal came in between
            self._track_repairs(entries, snapshot, heal)
        return differences

    def _track_repairs(self, entries: set[Entry], snapshot: ReplicaSnapshot, heal: HealedPeriod) -> None:
        """Mark entries that are now equal as repaired. Skip comparisons with an unresponsive node, since it may hold anything."""
        if snapshot.silent:
            return
        # The first comparison after the heal gives the candidates. Later ones only remove some, so new differences caused
        # by the load do not count.
        if self.compared:
            self.unrepaired &= entries
            heal.apart = max(heal.apart, len(self.unrepaired))
        else:
            self.unrepaired = entries
        self.compared += 1
        if not self.unrepaired and heal.equal_after_s is None:
            heal.equal_after_s = round(self.now() / 1e9 - heal.at_s, 2)


def format_convergence(result: Mapping[str, Any], judged: bool = False) -> list[str]:
    """Describe the result for the report. `judged` means that a checker found the same, so it is part of the verdict."""
    lines = []
    worst = f"largest difference seen: {_format_entry_count(result['worst'])}"
    if result["still"]:
        keys, aside = f"{result['still_keys']} of {result['keys']} keys", "" if judged else "; this does not affect the verdict"
        lines.append(f"replicas still differ at the end, in {keys} ({_format_entry_count(result['still'])}){aside}:")
        lines += [f"  {format_difference(msgspec.convert(example, Difference))}" for example in result["examples"][:3]]
    elif result["silent"]:
        lines.append(f"replicas: not all nodes could be compared at the end; {worst}")
    elif result["keys"]:
        lines.append(f"replicas: all equal at the end; {worst}")
    if (count := len(result["heals"])) > MAX_HEALS_SHOWN:
        lines.append(f"  the last {MAX_HEALS_SHOWN} of {count} heals:")
    lines += [
        f"  healed at {heal['at_s']:.1f} s: {_describe_heal(heal, heal is result['heals'][-1])}"
        for heal in result["heals"][-MAX_HEALS_SHOWN:]
    ]
    return lines + [
        f"  {node} {'was left out' if why == TOO_LARGE_REASON else 'did not answer'}: {why}" for node, why in result["silent"].items()
    ]


def _describe_heal(heal: Mapping[str, Any], is_last: bool) -> str:
    after, apart = heal["equal_after_s"], f"{_format_entry_count(heal['apart'])} differed at that time, " if heal["apart"] else ""
    if after is None:
        return f"{apart}not seen to converge before the {'end' if is_last else 'next fault'}"
    return f"{apart}converged {after:g} s later" if apart else "no difference"


def _format_entry_count(count: int) -> str:
    return "1 entry" if count == 1 else f"{count} entries"
