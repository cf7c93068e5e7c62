"""Decides whether a stored run's anomaly is fixed, from series of repeats before and after a change.

Only runs that show this very anomaly, or are valid, count. A run without a verdict may not have been able to show it, and another anomaly
may hide it, so neither is a clean run. The series are kept in the run's folder.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Annotated, NamedTuple

import msgspec

from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.rulings import Doubt, Finding, Ruling, decide
from splitbrain.harness.core.verdicts.verdict import OTHER_REASON, Reason, Valid
from splitbrain.harness.experiments.repeats import Rate, bound_unseen_rate, compute_chance_of_luck, count_needed_clean_runs
from splitbrain.harness.store.files import read_regular_file, replace_file
from splitbrain.harness.store.results import Results

SERIES_FILE = "repeats.json"
RULE = "repeats"
MAX_RUNS = 10_000
Count = Annotated[int, msgspec.Meta(ge=0, le=MAX_RUNS)]


class Symptom(NamedTuple):
    """What makes two anomalies the same: their type and, if they have one, their kind."""

    type: str
    kind: str | None = None

    @classmethod
    def of(cls, results: Results) -> Symptom:
        """Return the most severe anomaly of an invalid run."""
        worst = results.broken[0]
        return cls(worst, next((each.kind for each in results.anomalies if each.type == worst and not each.allowed), None))

    def appears_in(self, results: Results) -> bool:
        """Return whether a run is invalid because of this anomaly, perhaps among others."""
        kinds = {each.kind for each in results.anomalies if each.type == self.type and not each.allowed}
        return results.valid is False and self.type in results.broken and (self.kind is None or self.kind in kinds)

    def __str__(self) -> str:
        return f"{self.type} ({self.kind})" if self.kind else self.type


class Series(msgspec.Struct):
    """The repeats that one command made.

    system_changes  how the system differed from the stored run's: the target's options
    test_changes    how the load, the faults or the checks differed
    shown, clean    the runs that showed the anomaly, and those that were valid
    other, unknown  the runs that were invalid only for other anomalies, and those without a verdict
    """

    system_changes: list[str] = []
    test_changes: list[str] = []
    shown: Count = 0
    clean: Count = 0
    other: Count = 0
    unknown: Count = 0

    @property
    def rate(self) -> Rate:
        """How often the anomaly appeared in the runs that count."""
        return Rate(self.shown, self.shown + self.clean)


class FixVerdict(msgspec.Struct):
    """The answer to "is it fixed?". `valid` is True if a fix is believable, and False if a run was invalid.

    before        (runs with the anomaly, runs that count) that `needed` rests on; None if it has never been repeated
    needed        how many clean runs in one series make a fix believable at 95 %
    undecided     how many of the series' runs had no verdict, with the commonest reason
    """

    valid: Valid
    anomaly: str
    summary: str
    series: Series
    before: tuple[int, int] | None = None
    needed: int | None = None
    undecided: str = ""


def read_series(folder: Path, warn: Callable[[str], None] = lambda line: None) -> list[Series]:
    """Return the earlier series of a run, oldest first. A damaged file counts as empty."""
    try:
        return msgspec.json.decode(read_regular_file(folder / SERIES_FILE) or b"[]", type=list[Series])
    except (ValueError, RecursionError):
        warn(f"warning: {folder / SERIES_FILE} is damaged, so earlier repeats do not count")
        return []


def append_series(folder: Path, series: Series) -> None:
    """Add a series to the run's record. Raise OSError if that fails."""
    replace_file(folder / SERIES_FILE, msgspec.json.encode([*read_series(folder), series]))


def find_baseline(all_series: Sequence[Series], test_changes: Sequence[str]) -> Rate | None:
    """Return how often this test showed the anomaly on the last variant of the system that had it, or None if it never did.

    Earlier series without the anomaly count too: dropping them would overstate the rate. A partial fix may have lowered the rate without
    any change of options, so the latest series stands alone if that asks for more clean runs.
    """
    same_test = [each for each in all_series if each.test_changes == list(test_changes)]
    while same_test and not same_test[-1].shown:
        same_test.pop()
    if not same_test:
        return None
    rates = [each.rate for each in same_test if each.system_changes == same_test[-1].system_changes]
    pooled = Rate(sum(rate.shown for rate in rates), sum(rate.tried for rate in rates))
    return max(pooled, rates[-1], key=count_needed_clean_runs)


def decide_fixed(symptom: Symptom, earlier: Sequence[Series], series: Series) -> FixVerdict:
    """Return the verdict on the newest series."""
    # A variant that has shown the anomaly is compared with its own rate, which may be far lower than another's.
    own = [each for each in earlier if (each.system_changes, each.test_changes) == (series.system_changes, series.test_changes)]
    before = find_baseline([*(own if any(each.shown for each in own) else earlier), series], series.test_changes)
    needed = count_needed_clean_runs(before) if before is not None else None
    valid = decide(_rule_on_series(symptom, series, needed)).valid
    if series.shown:
        summary = f"not fixed; after a fix, {format_count(needed or 0, 'clean run')} would make it believable at 95 %"
    elif series.other:
        summary = f"{format_count(series.other, 'run')} had another anomaly, which may hide this one"
    elif not series.clean:
        summary = "no run had a verdict"
    elif before is None or needed is None:
        which = "with this load and these faults" if series.test_changes else "in a repeat"
        summary = f"it has never appeared {which}, so clean runs show no fix; it may still appear in {_describe_bound(series)}"
    elif series.clean < needed:
        summary = f"it appeared in {before} before, so a fix needs {needed} clean runs in one series to be believable at 95 %"
    else:
        chance = compute_chance_of_luck(before, series.clean)
        fix = "a fix is believable at 95 %" + ("" if series.system_changes else ", if you have changed the program")
        summary = f"{fix}: it appeared in {before} before, and luck would explain that with a probability of {_format_share(chance)}"
        summary += f"; a rarer form could still appear in {_describe_bound(series)}"
    return FixVerdict(valid, str(symptom), summary, series, before and (before.shown, before.tried), needed)


def _rule_on_series(symptom: Symptom, series: Series, needed: int | None) -> Iterator[Ruling]:
    if series.shown:
        yield Finding(RULE, Reason(symptom.type, "the anomaly appeared again"), series.shown)
    if series.other:
        yield Finding(RULE, Reason(OTHER_REASON, "another anomaly appeared"), series.other)
    if needed is None or series.clean < max(needed, 1):
        yield Doubt(RULE, Reason("too-few-runs", "luck could explain the clean runs"))


def _describe_bound(series: Series) -> str:
    return f"up to {_format_share(bound_unseen_rate(series.clean))} of runs"


def _format_share(share: float) -> str:
    return f"{100 * share:.2g} %" if share >= 0.0001 else "less than 0.01 %"
