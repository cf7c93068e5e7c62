"""Merges the nodes' lines with the run's own by time, and writes merged.log.

The log is always built from the run's records. A stored merged.log is never read: it may be outdated, or written by somebody else.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Iterator, Mapping
from functools import cached_property
from itertools import islice
from operator import attrgetter
from pathlib import Path

from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.report.failures import isolate_failure
from splitbrain.harness.report.merged_log.entries import Entry, format_entries, make_own_entry
from splitbrain.harness.report.merged_log.findings import Place, find_moment, get_cited_line, list_finding_entries
from splitbrain.harness.report.merged_log.node_lines import read_clock, read_node_entries
from splitbrain.harness.report.merged_log.run_lines import list_run_entries
from splitbrain.harness.report.pictures.scene import Scene
from splitbrain.harness.store.files import replace_file
from splitbrain.harness.store.logs import MERGED_LOG, find_service_logs
from splitbrain.harness.store.results import Results

BLOCK_LINES = 2000
MAX_QUICK_BYTES = 1 << 20  # logs of this size are merged in about a tenth of a second


class MergedLog:
    """The log of one run. `names` maps each node that has a log to its name in the lines."""

    def __init__(self, case: Case, results: Results) -> None:
        self._folder = Path(case.path)
        self._scene = Scene(case.timeline, results)
        self._nodes = case.context.nodes
        self._clock = read_clock(case.context.log)
        self._files = find_service_logs(self._folder / "logs")
        self.names = _name_nodes(self._files, results.names)

    def is_quick(self) -> bool:
        """Return whether nobody would notice the time that it takes to write."""
        return sum(path.stat().st_size for path in self._files.values()) <= MAX_QUICK_BYTES

    def write(self) -> None:
        """Write merged.log into the run's folder. Raise OSError if that fails."""
        replace_file(self._folder / MERGED_LOG, map(format_entries, self.iter_blocks()))

    def iter_blocks(self) -> Iterator[list[Entry]]:
        """Yield all entries in order of time, some at a time."""
        by_time = attrgetter("time")
        merged = heapq.merge(sorted(self._list_own_entries(), key=by_time), *map(self._read_node, self._files), key=by_time)
        while block := list(islice(merged, BLOCK_LINES)):
            yield block

    @cached_property
    def places(self) -> dict[int, Place]:
        """Where each finding is, by its number."""
        anomalies = self._scene.results.anomalies
        cited = [get_cited_line(anomaly) for anomaly in anomalies]
        found = self._find_lines({line for line in cited if line is not None})
        places = {}
        for number, (anomaly, line) in enumerate(zip(anomalies, cited, strict=True), 1):
            places[number] = found[line] if line in found else Place(find_moment(anomaly, self._scene))
        return places

    def _find_lines(self, wanted: set[tuple[str, int]]) -> dict[tuple[str, int], Place]:
        """Return the places of these lines, each given by its node and its number. Each log is read at most once."""
        found = {}
        for node in self._files:
            last = max((number for name, number in wanted if name == node), default=0)
            entries = (entry for entry in self._read_node(node) if entry.is_from_node)
            for number, entry in zip(range(1, last + 1), entries, strict=False):
                if (node, number) in wanted:
                    found[node, number] = Place(entry.time, entry.source)
        return found

    def _read_node(self, node: str) -> Iterator[Entry]:
        return read_node_entries(self._files[node], self.names[node], self._clock)

    def _list_own_entries(self) -> list[Entry]:
        """Return all but the nodes' lines. Damaged records cost only their part, and the log says so."""
        path = self._scene.results.path
        entries = []
        with isolate_failure("listing the faults and events in the merged log", path) as run_failures:
            entries += list_run_entries(self._scene, len(self._nodes))
        with isolate_failure("listing the findings in the merged log", path) as finding_failures:
            entries += list_finding_entries(self._scene, self.places)
        notes = [*self._describe_sources(), *run_failures, *finding_failures]
        return [*(make_own_entry(0, "note", note) for note in notes), *entries]

    def _describe_sources(self) -> Iterator[str]:
        if missing := [node for node in self._nodes if node not in self._files]:
            yield self._scene.show_nodes(f"the run folder has no log of {', '.join(missing)} (symbolic links are not followed)")
        containers = [node for node in self._files if node in self._scene.results.names]
        if silent := [self.names[node] for node in containers if not self._files[node].stat().st_size]:
            yield f"{', '.join(silent)} printed nothing during the run; log files are collected only from a copy of a Compose file"
        if renamed := [f"{name} in logs/{node}" for node, name in self.names.items() if name != node]:
            yield f"the nodes' own logs: {', '.join(renamed)}"
        if not self._files:
            return
        if self._clock.origin is None:
            yield "this run did not record the time of day, so the nodes' lines are at the end, without times"
        elif self._clock.spans_days:
            yield "the nodes' logs have no dates: after a silence of 23 hours or more, a node's lines are shown too early"


def _name_nodes(nodes: Iterable[str], labels: Mapping[str, str]) -> dict[str, str]:
    """Return node -> the user's name for it, as one printable word that no other node has."""
    names: dict[str, str] = {}
    for node in nodes:
        name = escape_line(labels.get(node) or node).replace(" ", "_")
        while name in names.values():
            name += "'"
        names[node] = name
    return names
