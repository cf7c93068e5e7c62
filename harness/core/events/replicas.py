"""How the data of the replicas compares."""

from __future__ import annotations

from collections.abc import Mapping
from collections.abc import Set as AbstractSet
from typing import Any

import msgspec

from splitbrain.harness.core.events.base import Event

Dump = Mapping[str, Any]
Entry = tuple[str, str]  # the unit of counting: a key and "", or a key and an element of its list (JSON)
canonical_json = msgspec.json.Encoder(order="deterministic", enc_hook=str).encode


class Difference(msgspec.Struct, omit_defaults=True):
    """A key that differs between nodes.

    values  node -> its value, or null
    lacks   for lists, instead of `values`: node -> the elements that only other nodes have
    behind  each node that should hold the key -> number of missing elements, since `lacks` is truncated before it is stored or shown
    """

    key: str
    values: dict[str, Any] = {}
    lacks: dict[str, list[Any]] = {}
    behind: dict[str, int] = {}

    @property
    def entries(self) -> set[Entry]:
        """The entries of this difference."""
        if not self.lacks:
            return {(self.key, "")}
        return {(self.key, canonical_json(element).decode()) for elements in self.lacks.values() for element in elements}

    def restrict_to(self, entries: AbstractSet[Entry]) -> Difference | None:
        """Return the difference restricted to these entries, or None if nothing is left."""
        if not self.lacks:
            return self if self.entries <= entries else None
        lacks = {
            node: [each for each in absent if (self.key, canonical_json(each).decode()) in entries] for node, absent in self.lacks.items()
        }
        lacks = {node: absent for node, absent in lacks.items() if absent}
        return Difference(self.key, lacks=lacks, behind={node: len(lacks.get(node, ())) for node in self.behind}) if lacks else None

    def truncate(self, max_elements: int) -> Difference:
        """Return a copy with each list of missing elements truncated."""
        return Difference(self.key, self.values, {node: elements[:max_elements] for node, elements in self.lacks.items()}, self.behind)


MAX_POINTS = 400  # per time series in the report
MAX_DROPS = 20  # the largest drops in a node's entry count are kept


class HealedPeriod(msgspec.Struct):
    """A period without faults, starting at `at_s`. `apart` entries differed; `equal_after_s` is None if they still did when it ended."""

    at_s: float
    apart: int = 0
    equal_after_s: float | None = None


class EntryDrop(msgspec.Struct):
    """A drop in the number of entries on a node, from `before` to `after`, between two comparisons."""

    node: str
    between_s: tuple[float, float]
    before: int
    after: int


class ConvergenceResult(msgspec.Struct):
    """The content of the event `convergence` and of the same block in results.json (see docs/reference/result-fields.md).

    An entry is a key, or one element of a key's list.

    keys        the number of keys in the last comparison
    worst       the largest number of entries that differed at one time
    still       the number of entries that differ at the end; `still_keys` is the number of their keys
    examples    some of those final differences
    unchanged_s for how long exactly those differences had been seen
    silent      node -> why it was missing from the last comparison
    course      (time, number of differing entries) over the run
    held        node -> (time, number of its entries) over the run
    shrank      the largest drops in a node's number of entries
    """

    keys: int = 0
    worst: int = 0
    heals: list[HealedPeriod] = []
    still: int = 0
    still_keys: int = 0
    examples: list[Difference] = []
    silent: dict[str, str] = {}
    course: list[tuple[float, int]] = []
    held: dict[str, list[tuple[float, int]]] = {}
    shrank: list[EntryDrop] = []
    unchanged_s: float = 0.0

    def record_differences(self, at_s: float, entries: int) -> None:
        """Record how many entries differ. Of consecutive equal counts, only the first and last are kept."""
        self.worst = max(self.worst, entries)
        if len(self.course) > 1 and self.course[-1][1] == self.course[-2][1] == entries:
            self.course.pop()
        _add_point(self.course, at_s, entries)

    def record_sizes(self, begun_s: float, ended_s: float, dumps: Mapping[str, Dump]) -> None:
        """Record how many entries each node holds, and any drop since the previous comparison."""
        for node, dump in dumps.items():
            series = self.held.setdefault(node, [])
            size = sum(len(value) if isinstance(value, list) else 1 for value in dump.values())
            if series and series[-1][1] > size:
                self.shrank.append(EntryDrop(node, (series[-1][0], round(ended_s, 2)), series[-1][1], size))
                self.shrank.sort(key=lambda drop: drop.after - drop.before)
                del self.shrank[MAX_DROPS:]
            _add_point(series, begun_s, size)

    def to_dict(self) -> dict[str, Any]:
        """Return the fields as JSON data. A value that JSON lacks, from a target's dump, becomes text."""
        return dict(msgspec.to_builtins(self, enc_hook=str))


def _add_point(series: list[tuple[float, int]], at_s: float, value: int) -> None:
    """Append a point to a time series, dropping every other point when it gets too long."""
    series.append((round(at_s, 2), value))
    if len(series) > MAX_POINTS:
        del series[1:-1:2]


class IdenticalReplicasPromised(Event, frozen=True, tag="identical-replicas"):
    """The system promises that its replicas become identical."""


class ReplicasCompared(Event, frozen=True, tag="convergence"):
    """The last comparison of the replicas is over."""

    inlined = "result"

    result: ConvergenceResult


class ReplicasRemainApart(Event, frozen=True, tag="replicas-remain"):
    """The replicas still differed at the end of a row. With `may_be_busy`, they may be working through other data."""

    inlined = "result"

    result: ConvergenceResult
    may_be_busy: bool = False
