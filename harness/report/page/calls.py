"""Prepares the clients' operations for the plots: their place on the x axis, their lane, and which of them are described on hover.

Everything that touches all operations is a numpy expression, because a history may have millions.
"""

from __future__ import annotations

import heapq
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np

from splitbrain.harness.history.arrays.outline import KINDS
from splitbrain.harness.history.history import History

MIN_MEAN_GAP_NS = 10  # timestamps that are closer on average are a counter, not a time
MAX_START_S = 1e6  # a history that starts later has wall clock times
MAX_OWN_LANES = 30  # with more processes, as when clients move between nodes, any two that do not overlap may share a lane


class Calls:
    """The clients' operations as parallel arrays, in order of invocation.

    timed       whether the x axis is in seconds; otherwise it is a position, as `axis_label` says
    at          the x of every line of the history
    start, stop the x of the first invocation and of the last line
    origin      the x that is labelled 0
    call, done  the positions of each invocation and its completion (-1 if it has none; it then ends at `stop`)
    node        node codes; `nodes` maps each name to its code
    """

    def __init__(self, history: History) -> None:
        outline = history.outline
        self.call, self.done = outline.calls()
        lines = len(outline.time)
        self.timed = bool(lines and not history.by_sessions and np.ptp(outline.time) >= MIN_MEAN_GAP_NS * lines)
        self.at = outline.time / 1e9 if self.timed else np.arange(lines, dtype=np.float64)
        self.axis_label = "seconds since the start of the run" if self.timed else "position in the history"
        if history.by_sessions:  # the file lists one session after another, which would look as if they ran in that order
            order = np.argsort(outline.process, kind="stable")
            self.at[order] = np.arange(lines) - np.searchsorted(outline.process[order], outline.process[order])
            self.axis_label = "position in the session (the order across sessions is unknown)"
        self.begin = self.at[self.call]
        self.start = float(self.begin.min()) if len(self.call) else 0.0
        self.origin = self.start if self.timed and self.start > MAX_START_S else 0.0
        if self.origin:
            self.axis_label = "seconds since the first operation"
        self.stop = float(self.at.max()) if lines and self.at.max() > self.start else self.start + 1
        self.end = np.where(self.done < 0, self.stop, self.at[self.done])
        self.outcome = np.where(self.done < 0, KINDS["info"], outline.kind[self.done])
        self.node = outline.node[self.call]
        self.process = outline.process[self.call]
        self.nodes = {name: outline.names.index(name) for name in outline.counted(self.node)}

    @property
    def span(self) -> float:
        """The length of the x axis."""
        return self.stop - self.start


class Lane(NamedTuple):
    """A row of the operations plot: its node ("" if there are several or none), and the processes that use it one after another."""

    node: str
    processes: list[int]

    def format_label(self, node_labels: Mapping[str, str]) -> str:
        """Return a label such as `n1 · p3`, with a plus sign if later processes continue in the lane."""
        process = f"p{self.processes[0]}{'+' if len(self.processes) > 1 else ''}"
        return f"{node_labels.get(self.node, self.node)} · {process}" if self.node else process


def assign_lanes(calls: Calls) -> tuple[list[Lane], Any]:
    """Return the lanes, sorted by node, and the number of each operation's lane.

    After an indeterminate operation, a client continues as a new process. A lane for each process would give a staircase of hundreds, so a
    new process takes over a lane of its node whose process has ended that way.
    """
    processes, first, inverse = np.unique(calls.process, return_index=True, return_inverse=True)
    last = len(inverse) - 1 - np.unique(inverse[::-1], return_index=True)[1]
    changes_node = np.bincount(inverse, calls.node != calls.node[first][inverse], len(processes)) > 0
    names = {code: name for name, code in calls.nodes.items()}
    lanes: list[Lane] = []
    lane_of = np.zeros(len(processes), np.int64)
    ended: dict[str, list[tuple[float, int]]] = defaultdict(list)  # node -> heap of (when the lane becomes free, its number)
    for i in np.argsort(first).tolist():
        node = "" if changes_node[i] else names[int(calls.node[first[i]])]
        if ended[node] and ended[node][0][0] <= calls.begin[first[i]]:
            number = heapq.heappop(ended[node])[1]
        else:
            number = len(lanes)
            lanes.append(Lane(node, []))
        lanes[number].processes.append(int(processes[i]))
        lane_of[i] = number
        if calls.outcome[last[i]] == KINDS["info"] or len(processes) > MAX_OWN_LANES:
            heapq.heappush(ended[node], (float(calls.end[last[i]]), number))
    order = sorted(range(len(lanes)), key=lambda number: (len(lanes[number].node), lanes[number].node, lanes[number].processes[0]))
    return [lanes[number] for number in order], np.argsort(order)[lane_of][inverse]


def choose_described(calls: Calls, cited: Sequence[int], limit: int) -> Any:
    """Return the numbers of at most `limit` operations to describe on hover, in order. `cited` are positions that findings name.

    If there are more, the cited ones come first. The rest is shared by those around the first cited one, those that did not succeed, the
    slowest, and an even sample.
    """
    count = len(calls.call)
    if count <= limit:
        return np.arange(count)
    in_findings = np.flatnonzero(np.isin(calls.call, cited) | np.isin(calls.done, cited))[:limit]
    share = (limit - len(in_findings)) // 5
    centre = int(np.searchsorted(calls.call, cited[0])) if cited else 0
    around = np.arange(max(0, centre - share // 2), min(count, centre + share // 2))
    slowest = np.argpartition(calls.begin - calls.end, share)[:share]
    chosen = np.unique(np.concatenate([in_findings, around, _sample_evenly(np.flatnonzero(calls.outcome != KINDS["ok"]), share), slowest]))
    return np.union1d(chosen, _sample_evenly(np.arange(count), limit - len(chosen)))


def _sample_evenly(items: Any, limit: int) -> Any:
    return items if len(items) <= limit else items[np.linspace(0, len(items) - 1, limit).astype(np.int64)]
