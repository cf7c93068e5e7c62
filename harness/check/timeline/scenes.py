"""Says where and when a violation showed, and counts the violations under the faults that could have caused them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from splitbrain.harness.check.timeline.idle_faults import has_done_nothing
from splitbrain.harness.check.timeline.intervals import FaultInterval, get_line_name, name_fault
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.check.timeline.windows import select_candidates
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.verdicts.fault_costs import NO_FAULT, NO_FAULT_OCCASION, NONLINEARIZABLE, FaultCost
from splitbrain.harness.core.verdicts.verdict import Scene


class Sighting(NamedTuple):
    """One violation. It showed in the op `wrong`, and arose from the position `first` on. `candidates` has the likeliest cause first."""

    type: str
    first: int
    wrong: Op
    candidates: Sequence[FaultInterval]
    is_stale_read: bool = False  # of a register


def sight(type_: str, first: int, last: int, timeline: Timeline) -> Sighting:
    """Return the sighting of a violation of which only the first and the last op are known."""
    begun, wrong = timeline.history.ops[first], timeline.history.ops[last]
    nodes = {node for node in (begun.node, wrong.node) if node}
    return Sighting(type_, first, wrong, [each.fault for each in select_candidates(timeline.suspects, begun.time, wrong.time, nodes)])


def add_stale_reads(examples: Iterable[Sighting], spans: Sequence[tuple[int, int]], timeline: Timeline) -> list[Sighting]:
    """Return a sighting for each stale read of registers, and the other examples. The checker of linearizability keeps only a few."""
    completions = {last for _, last in spans}
    others = [each for each in examples if each.type != NONLINEARIZABLE or each.wrong.index not in completions]
    return [*(sight(NONLINEARIZABLE, first, last, timeline)._replace(is_stale_read=True) for first, last in spans), *others]


def describe_scene(wrong: Op, nodes: Collection[str], timeline: Timeline) -> Scene:
    """Return where and when a violation showed in an op, and which faults were in effect then. Those need not be its cause."""
    begun = [each for each in timeline.suspects if each.fault.start <= wrong.time and not has_done_nothing(each.fault)]
    active = sorted((each for each in begun if each.fault.end is None or each.fault.end >= wrong.time), key=lambda each: each.rank(nodes))
    scene = Scene(sorted(nodes), round(wrong.time / 1e9, 3), [_name(each.fault, timeline) for each in active])
    if begun and not active:
        scene.after = _name(max(begun, key=lambda each: each.fault.end or 0).fault, timeline)
    return scene


def _name(fault: FaultInterval, timeline: Timeline) -> str:
    name, action = get_line_name(timeline.history.ops[fault.invoked].value), name_fault(fault, timeline.node_count)
    return f"{name} ({action})" if name else f"the {fault.kind} fault ({action})"


def count_in_rows(sightings: Iterable[Sighting], rows: list[FaultCost]) -> None:
    """Count each violation in the row of its likeliest cause, or else in the row in whose time it showed."""
    is_first_row_added = bool(rows[0].ops)
    if is_first_row_added:
        none_lost = None if rows[0].lost is None else 0
        rows.insert(0, FaultCost(NO_FAULT, [], 0.0, rows[0].from_s, occasion=NO_FAULT_OCCASION, lost=none_lost))
    counts = [Counter[str]() for _ in rows]
    stale_reads = Counter[int]()
    for sighting in sightings:
        begun = [position for position, row in enumerate(rows) if row.from_s <= sighting.wrong.time / 1e9] or [0]
        row_of = {injection: position for position in begun for injection in rows[position].ops}  # of a rolling restart, the latest turn
        effective = [fault for fault in sighting.candidates if not has_done_nothing(fault) and fault.invoked in row_of]
        likeliest, *others = dict.fromkeys(row_of[fault.invoked] for fault in effective) or begun[-1:]
        counts[likeliest][sighting.type] += 1
        stale_reads[likeliest] += sighting.is_stale_read
        for position in others:
            rows[position].maybe_violations += 1
    for position, (row, count) in enumerate(zip(rows, counts, strict=True)):
        row.violations = dict(count.most_common())
        row.stale_reads = stale_reads[position] if stale_reads.total() else None
    if is_first_row_added and not rows[0].violations:
        del rows[0]
