"""Writes the tables of docs/track-record.md and docs/search.md from the stored figures, each between its two marks.

./dev bench series_pages: nothing is measured here. `./dev bench page` does this too.
"""

from __future__ import annotations

import json
import math
import re
import statistics
import sys
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from hunt import PUBLISHED, SEARCHES
from proof import FIGURES, TOP
from prove_search import FINDINGS as SEARCHED
from prove_search import SIDES

from splitbrain.harness.experiments.track import findings_of, stored
from splitbrain.harness.experiments.track_table import page
from splitbrain.harness.words import counted
from splitbrain.targets import FINDINGS

BLOCK = re.compile(r"(<!-- figures: (\w+) -->\n).*?(<!-- end of figures -->)", re.DOTALL)
Row = dict[str, Any]


def rows(name: str) -> list[Row]:
    """The newest row of each case."""
    path = FIGURES / f"{name}.jsonl"
    return list({row["case"]: row for row in map(json.loads, path.read_text().splitlines() if path.is_file() else ())}.values())


def table(columns: str, lines: Iterable[Sequence[object]]) -> Iterator[str]:
    """Markdown."""
    yield f"| {columns} |"
    yield "|---" * (columns.count("|") + 1) + "|"
    yield from ("| " + " | ".join(map(str, line)) + " |" for line in lines)


def track() -> Iterator[str]:
    """Known findings."""
    findings = findings_of(FINDINGS)
    return page(findings, stored(FIGURES / "track.jsonl", findings))


def published() -> Iterator[str]:
    """Published findings that are not in the record."""
    lines = []
    for name, (about, source, line) in PUBLISHED.items():
        if mine := [row for row in rows("hunt") if (row.get("published"), row.get("line")) == (name, line)]:
            verdicts = [", ".join(row["broken"]) or ("valid" if row["valid"] is True else "unknown") for row in mine]
            came = "; ".join(f"{verdict}: {verdicts.count(verdict)}" for verdict in sorted(set(verdicts)))
            tried = f"{counted(len(mine), 'run')}, {sum(row['seconds'] for row in mine) / 60:.0f} min"
            lines.append((about, source, tried, came, f"`splitbrain run {line}`"))
        else:
            lines.append((about, source, "not yet", "-", f"`splitbrain run {line}`"))
    return table("finding | source | tried | verdicts | command", lines)


def searches() -> Iterator[str]:
    """Searches under safe settings."""
    newest = {row["search"]: row for row in rows("hunt") if row.get("line") == SEARCHES.get(row.get("search", ""), "")}
    lines = (
        (
            f"`splitbrain search {row['line']}`",
            f"{row['searched_s'] / 60:.0f} min",
            f"{row['runs']}" + (f" ({row['unknown']} unknown)" if row["unknown"] else ""),
            f"{row['behaviours']:,}",
            ", ".join(f"{kind} in {count}" for kind, count in row["anomalies"].items()) or "none",
        )
        for row in newest.values()
    )
    return table("search | time | runs | behaviours | anomalies", lines) if newest else iter(["None has run yet."])


def _first(trials: Sequence[Row]) -> tuple[float, str]:
    """The median time to the first anomaly, infinite if half the trials had none; and that in words."""
    median = statistics.median(math.inf if row["first_s"] is None else row["first_s"] for row in trials)
    found = f"{sum(row['first_s'] is not None for row in trials)} of {len(trials)}"
    return median, f"{median:.0f} s ({found})" if median < math.inf else f"- ({found})"


def comparison() -> Iterator[str]:
    """The search against random faults, in the trials with the limits that were used last."""
    every = [row for row in rows("search") if row["passed"]]
    cap_s = every[-1]["cap_s"] if every else 0
    trials = {(row["finding"], row["trial"], row["side"]): row for row in every if row["cap_s"] == cap_s}
    lines, speeds, seen, found, limits = [], [], [], dict.fromkeys(SIDES, 0), set()
    for name in SEARCHED:
        both = sorted(trial for of, trial, side in trials if (of, side) == (name, "search") and (of, trial, "random") in trials)
        if both[:1] != [1]:
            continue
        ours, drawn = ([trials[name, trial, side] for trial in both] for side in SIDES)
        (ours_s, ours_told), (drawn_s, drawn_told) = _first(ours), _first(drawn)
        speeds += [drawn_s / ours_s] if max(ours_s, drawn_s) < math.inf else []
        seen.append(ours[0]["behaviours"] / drawn[0]["behaviours"])
        limits.add(f"{ours[0]['behaviours_s']} s")
        for side, some in zip(SIDES, (ours, drawn), strict=True):
            found[side] += sum(row["first_s"] is not None for row in some)
        luck = f"{drawn[0]['invalid']} of {drawn[0]['within']}"
        lines.append((name, luck, ours_told, drawn_told, ours[0]["behaviours"], drawn[0]["behaviours"]))
    if not lines:
        yield "No trial yet."
        return
    yield from table("finding | random runs that show it | first anomaly: search | random | behaviours: search | random", lines)
    yield ""
    speed = f"Where both have a median ({len(speeds)}), it was {statistics.geometric_mean(speeds):.2f} times as fast. " if speeds else ""
    yield (
        f"Trials ended after {cap_s} s. The search found an anomaly in {found['search']} of them, random faults in {found['random']}. "
        f"{speed}In {' or '.join(sorted(limits))} it saw {statistics.geometric_mean(seen):.2f} times as many behaviours (geometric means)."
    )


def shrunk() -> Iterator[str]:
    """Runs before and after shrinking."""
    lines = (
        (
            f"{row['case']} ({row['anomaly']})",
            row["before"],
            f"{row['after']}: {'; '.join(row['faults']) or 'no fault'}",
            row["shows"].partition(",")[0].partition(";")[0],
            f"{row['replayed']} of {row['replays']}",
            row["took"],
        )
        for row in rows("shrink")
        if "after" in row
    )
    return table("case | before | after | shows in | replayed | took", lines)


def write_series() -> None:
    """Write each marked place anew."""
    blocks = {make.__name__: make for make in (track, published, searches, comparison, shrunk)}
    for path in (TOP / "docs" / "track-record.md", TOP / "docs" / "search.md"):
        path.write_text(BLOCK.sub(lambda match: match[1] + "\n".join(blocks[match[2]]()) + "\n" + match[3], path.read_text()))


if __name__ == "__main__":
    sys.exit(write_series())
