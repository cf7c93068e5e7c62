"""Summarizes `./dev bench elections` for docs/evidence/."""

from __future__ import annotations

import statistics
import sys
from collections import Counter
from collections.abc import Collection, Iterator, Sequence

from evidence_blocks import Row, format_names, format_source, format_table, read_rows
from untuned import FOUND, OTHER, VALID
from validation import TOP

sys.path.insert(0, str(TOP))

from testkit.consensus.catalog import FIRST, LATER, TARGETS, list_bugs

SCREENING = "screening"
DEFAULTS = {"before": "base", "catch-up": "with catch-up and appends", "steps": "also with stepped elections"}
EPISODES = {"only-slow-elections": "only the two episodes that the steps replace", "only-stepped-elections": "only `stepped-elections`"}
EARLIER, LATER_OPEN, SET_ASIDE, CORRECT = "earlier", "later", "set-aside", "correct"
Tries = dict[tuple[str, int], dict[str, Row]]  # (bug, seed) -> default -> row


def list_groups() -> dict[str, str]:
    """Return SERVER/BUG -> its group."""
    groups = {f"{bug.server}/{bug.name}": SET_ASIDE if bug.set_aside else LATER_OPEN for bug in list_bugs(batch=LATER)}
    groups |= {f"{bug.server}/{bug.name}": EARLIER for bug in list_bugs(batch=FIRST)}
    return groups | {f"{server}/none": CORRECT for server in TARGETS}


def match_tries(rows: Sequence[Row], group: str, labels: Collection[str] = DEFAULTS) -> Tries:
    """Return the newest rows of those bugs and seeds of a group that were tried under each of these labels."""
    tries: Tries = {}
    for row in rows:
        if row["group"] == group and row["default"] in labels:
            tries.setdefault((row["bug"], row["seed"]), {})[row["default"]] = row
    return {case: by_default for case, by_default in tries.items() if len(by_default) == len(labels)}


def _list_hits(tries: Tries, default: str) -> list[str]:
    return [bug for (bug, _), by_default in tries.items() if by_default[default]["outcome"] == FOUND]


def _format_hits(tries: Tries, default: str) -> str:
    hits = _list_hits(tries, default)
    others = sum(by_default[default]["outcome"] == OTHER for by_default in tries.values())
    return f"{len(hits)} of {len(tries)} runs ({len(set(hits))} of the bugs)" + (f"; {others} otherwise INVALID" if others else "")


def _format_length(rows: Sequence[Row], default: str) -> str:
    lengths = [row["faults_s"] for row in rows if row["default"] == default and row["outcome"] == VALID and row["group"] == SET_ASIDE]
    return f"{statistics.median(lengths):.0f} s" if lengths else "-"


def format_elections() -> Iterator[str]:
    """Yield the hits of each default on both groups of bugs, each bug that was set aside, and the verdicts on the correct servers."""
    groups = list_groups()
    rows = [row | {"group": groups[row["bug"]]} for row in read_rows("elections")]
    earlier, set_aside = match_tries(rows, EARLIER), match_tries(rows, SET_ASIDE)
    earlier_bugs, aside_bugs = (sorted({bug for bug, _ in tries}) for tries in (earlier, set_aside))
    lines = (
        (words, _format_hits(earlier, default), _format_hits(set_aside, default), _format_length(rows, default))
        for default, words in DEFAULTS.items()
    )
    yield from format_table(f"default | {len(earlier_bugs)} earlier bugs | {len(aside_bugs)} set aside | median round", lines)
    hits = [Counter(_list_hits(set_aside, default)) for default in DEFAULTS]
    found = [bug for bug in aside_bugs if any(counts[bug] for counts in hits)]
    yield ""
    yield from format_table(" | ".join(["hits on", *DEFAULTS.values()]), ((f"`{bug}`", *(each[bug] for each in hits)) for bug in found))
    yield from ("", f"Set aside, and never found: {format_names(bug for bug in aside_bugs if bug not in found)}.")
    alone = match_tries(rows, SET_ASIDE, EPISODES)
    yield from (f"80 s of {words} found a bug that was set aside in {_format_hits(alone, label)}." for label, words in EPISODES.items())
    correct = Counter(row["outcome"] for row in {row["case"]: row for row in rows if row["group"] == CORRECT}.values())
    invalid = correct[FOUND] + correct[OTHER]
    yield f"Of {correct.total()} runs on the correct servers, {correct[VALID]} were VALID and {invalid} INVALID."
    yield from format_source("./dev bench elections GROUP --default LABEL --commit REV", "elections", rows)
