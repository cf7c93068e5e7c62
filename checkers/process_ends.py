"""Lists the ends of processes that a run did not ask for: the exits that its cluster reported, and the crashes that only a log shows."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import islice
from typing import NamedTuple

from splitbrain.checkers.crash_signs import Death, Sign, find_signs
from splitbrain.harness.core.decisions.behind import list_application_nodes
from splitbrain.harness.core.events.cluster import Nodes, NodesApart
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.exits import ExitByOthers, NodeExit, UnexpectedExit
from splitbrain.harness.core.events.run import PhaseBegan, Started
from splitbrain.harness.core.verdicts.crash_codes import ABORT_CODES, SIGKILL_CODES, TRAP_CODES
from splitbrain.harness.store.logs import DAY_NS, ServiceLines

CRASH = "unexpected-exit"
SECOND = 1_000_000_000
RECENT_NS, MAX_AGE_NS = 5 * SECOND, 60 * SECOND  # between a reason and its exit: usually, and if a core file is written
BURST_NS = SECOND // 2  # within which several processes report one crash
ORDER_NS = 10 * SECOND  # within which a manager kills what it has said it would end
MAX_SIGNS = 10_000  # of one node
SETUP_PHASES, TEARDOWN_PHASES = ("cluster-up", "target-up"), ("kept", "down", "end")
Interference = Callable[[str, int, int], bool]  # whether a fault that may end a node's process began between two times


class ProcessEnd(NamedTuple):
    """An `exit`, or a crash inside a surviving node with its `signs`.

    `time` is when the process ended, and `output_end` when its output did.
    """

    node: str
    time: int
    output_end: int
    exit: NodeExit | None
    signs: Sequence[Sign] = ()

    @property
    def may_restart(self) -> bool:
        """Whether a restart policy, or a parent that lives on, can start the process again."""
        return bool(self.signs or (self.exit and self.exit.restarts))

    @property
    def death(self) -> Death | None:
        """How the process ended, or None for an ordinary exit code."""
        if self.exit is None:
            return max(sign.form.death for sign in self.signs)
        deaths = ((TRAP_CODES, Death.TRAPPED), (ABORT_CODES, Death.ABORTED), (SIGKILL_CODES, Death.KILLED))
        return next((death for codes, death in deaths if self.exit.code in codes), None)


def read_signs(logs: ServiceLines | None, events: Events, since: int = 0) -> dict[str, list[Sign]]:
    """Return the signs of each node under test, from the beginning of the load until the teardown. Earlier lines may be of any age."""
    phases = events.select(PhaseBegan)
    begin = next((event.time for event in phases if event.phase not in SETUP_PHASES), None)
    if logs is None or begin is None:
        return {}
    end = next((event.time for event in phases if event.phase in TEARDOWN_PHASES), DAY_NS)
    signs = {}
    for node in _list_tested_nodes(events):
        with suppress(OSError):
            signs[node] = list(islice(find_signs(logs.read_node(node, max(begin, since), end)), MAX_SIGNS))
    return signs


def _list_tested_nodes(events: Events) -> list[str]:
    """Return the nodes whose exit would be a finding."""
    unused = {node for event in events.select(NodesApart) for node in event.nodes}
    unused.difference_update(list_application_nodes(events))
    latest = events.last(Nodes)
    return [] if latest is None else [node for node in latest.nodes if node not in unused]


def list_process_ends(events: Events, signs: Mapping[str, Sequence[Sign]], has_interfered: Interference) -> list[ProcessEnd]:
    """Return the ends in order of time. A crash that is both logged and followed by an exit is listed once, as the exit."""
    start = events.first(Started)
    exits = [_read_exit(event, start) for event in events.select(UnexpectedExit, ExitByOthers)]
    ends = [end for end in exits if isinstance(end.exit, UnexpectedExit)]
    for node, node_signs in signs.items():
        groups = _drop_exited(_group_signs(node_signs), [end for end in exits if end.node == node], has_interfered)
        ends += [ProcessEnd(node, group[0].line.time, group[-1].line.time, None, group) for group in groups]
    return sorted(ends, key=lambda end: end.time)


def _read_exit(event: NodeExit, start: Started | None) -> ProcessEnd:
    """On a busy machine, an exit is reported long after it happened. By then, a restart policy may have started the next process."""
    output_end = _convert_time(event.closed_wall_ns, event, start) if event.restarts else event.time
    return ProcessEnd(event.node, _convert_time(event.ended_wall_ns, event, start), output_end, event)


def _convert_time(wall_ns: int | None, event: NodeExit, start: Started | None) -> int:
    """Return a Unix time of an exit on the run's clock, or the event's own time if it has none."""
    if wall_ns is None or start is None or start.wall_ns is None or wall_ns < start.wall_ns:
        return event.time
    return min(event.time, start.time + wall_ns - start.wall_ns)


def _group_signs(signs: Iterable[Sign]) -> list[list[Sign]]:
    """Return the signs of each crash, without the kills that a manager has announced."""
    groups: list[list[Sign]] = []
    ordered_until = -1
    for sign in signs:
        if sign.form.death is Death.ORDERED:
            ordered_until = sign.line.time + ORDER_NS
        elif sign.form.death <= Death.KILLED and sign.line.time <= ordered_until:
            continue
        elif groups and _is_same_crash(groups[-1], sign):
            groups[-1].append(sign)
        else:
            groups.append([sign])
    return groups


def _is_same_crash(group: Sequence[Sign], sign: Sign) -> bool:
    """A process reports its crash, and its parent does so when the dump is written."""
    last = group[-1]
    if last.form.is_from_parent and not sign.form.is_from_parent:
        return False
    if sign.form.is_from_parent and not last.form.is_from_parent:
        return sign.line.time - last.line.time <= _get_dying_ns(last)
    return sign.line.time - group[0].line.time <= BURST_NS


def _get_dying_ns(sign: Sign) -> int:
    """Return how long after a sign the end of the same process may be seen."""
    may_write_core = not sign.form.is_from_parent and sign.form.death >= Death.ABORTED
    return MAX_AGE_NS if may_write_core else RECENT_NS


def _leads_to(sign: Sign, end: ProcessEnd, has_interfered: Interference) -> bool:
    return end.time - sign.line.time <= _get_dying_ns(sign) and not has_interfered(end.node, sign.line.time, end.time)


def _drop_exited(groups: Sequence[list[Sign]], exits: Iterable[ProcessEnd], has_interfered: Interference) -> list[list[Sign]]:
    """Leave out the crash that led to each exit."""
    exited = set()
    for end in exits:
        index = bisect_right(groups, end.output_end, key=lambda group: group[0].line.time) - 1
        if index >= 0 and index not in exited and _leads_to(groups[index][-1], end, has_interfered):
            exited.add(index)
        elif index + 1 < len(groups) and groups[index + 1][0].line.time - end.output_end <= BURST_NS:  # its lines came late
            exited.add(index + 1)
    return [group for index, group in enumerate(groups) if index not in exited]
