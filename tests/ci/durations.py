"""Reads and writes tests/durations.tsv: the time of each slow test, with its fixtures, and the part of CI's rotation in which it runs.

A case that takes a second has a row of its own; the other cases of a function share one. Functions without a row are quick.
"""

from __future__ import annotations

import zlib
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import NamedTuple

FILE = Path(__file__).resolve().parents[1] / "durations.tsv"
SLOW_S = 1.0  # a function whose cases take this long together is listed, and left out of a quick run
PARTS = 25  # the slow tests are divided into this many parts, and each CI run includes one


class Row(NamedTuple):
    seconds: float
    cluster: bool
    part: int


def strip_parameters(nodeid: str) -> str:
    return nodeid.partition("[")[0]


def read_durations(file: Path = FILE) -> dict[str, Row]:
    """Return the row of each listed case or function."""
    lines = (line.split("\t") for line in file.read_text().splitlines()) if file.is_file() else ()
    return {name: Row(float(seconds), lane == "cluster", int(part)) for seconds, lane, part, name in lines}


def find_part(nodeid: str, rows: Mapping[str, Row]) -> int:
    """Return the part of a slow case. Its name decides until it has been measured."""
    row = rows.get(nodeid) or rows.get(strip_parameters(nodeid))
    return row.part if row else zlib.crc32(nodeid.encode()) % PARTS


def store_durations(measured: Mapping[str, float], clusters: Collection[str], complete: Collection[str], file: Path = FILE) -> None:
    """Store the seconds of the measured cases. `clusters` has the ids of cluster tests, and `complete` the functions whose cases all ran.

    A row keeps its part for good: if it moved to a part that has just run, its test would miss a whole cycle.
    """
    old = read_durations(file)
    rows = {name: row for name, row in old.items() if strip_parameters(name) not in complete}
    functions: dict[str, dict[str, float]] = defaultdict(dict)
    for nodeid, seconds in measured.items():
        functions[strip_parameters(nodeid)][nodeid] = seconds
    for function, cases in functions.items():
        times = {nodeid: seconds for nodeid, seconds in cases.items() if seconds >= SLOW_S}
        if function in complete and len(times) < len(cases) and sum(cases.values()) >= SLOW_S:
            times[function] = sum(cases.values()) - sum(times.values())
        for name, seconds in times.items():
            cluster = any(nodeid in clusters for nodeid in ([name] if name in cases else cases.keys() - times.keys()))
            rows[name] = Row(seconds, cluster, old[name].part if name in old else -1)
    _assign_parts(rows)
    lines = (f"{row.seconds:.1f}\t{'cluster' if row.cluster else 'other'}\t{row.part}\t{name}\n" for name, row in sorted(rows.items()))
    file.write_text("".join(lines))


def _assign_parts(rows: dict[str, Row]) -> None:
    """Put each new row into the shortest part of its lane, the longest rows first."""
    load: Counter[tuple[bool, int]] = Counter()
    for name, row in sorted(rows.items(), key=lambda item: (item[1].part < 0, -item[1].seconds)):
        if row.part < 0:
            rows[name] = row = row._replace(part=min(range(PARTS), key=lambda part: load[row.cluster, part]))
        load[row.cluster, row.part] += row.seconds
