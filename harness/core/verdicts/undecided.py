"""Accounts for the runs of a series that had no verdict, in the same words for every command that repeats runs or checks.

"Nothing was found" means nothing if no run could have found anything. So each series counts such runs, gives their commonest reason, and
names a folder that shows it.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

from splitbrain.harness.core.util.formatting import escape_line, format_count

_VARYING = re.compile(r"\b(?:n?\d[\d,.]*)\b|\S*/\S*")  # counts, times, node names and paths differ between runs with the same problem


class Undecided(NamedTuple):
    """A run without a verdict: why, and its folder if that was kept."""

    reason: str
    folder: str = ""

    @property
    def kind(self) -> str:
        """The reason without the details that vary from run to run."""
        return _VARYING.sub("#", self.reason)


def select_commonest(undecided: Sequence[Undecided]) -> list[Undecided]:
    """Return the runs that share the commonest reason, those with a folder first. Among equally common reasons the earliest wins."""
    by_kind: dict[str, list[Undecided]] = {}
    for run in undecided:
        by_kind.setdefault(run.kind, []).append(run)
    commonest: list[Undecided] = max(by_kind.values(), key=len, default=[])
    return sorted(commonest, key=lambda run: not run.folder)


def describe_undecided(undecided: Sequence[Undecided], total: int, noun: str = "run") -> str:
    """Return a line such as `3 of 5 runs had no verdict, 2 of them because: REASON (see FOLDER)`, or "" if all had one."""
    if not undecided:
        return ""
    commonest = select_commonest(undecided)
    reason, folder = commonest[0]
    share = f", {len(commonest):,} of them because" if len(commonest) < len(undecided) else ""
    why = reason.partition("\nhint: ")[0].strip().rpartition("\n")[2].rstrip(".") or "no reason was recorded"
    return escape_line(
        f"{len(undecided):,} of {format_count(total, noun)} had no verdict{share}: {why}{f' (see {folder})' if folder else ''}"
    )
