"""Computes the README's headline figures from the stored data. `./dev bench page` writes them, and a test fails if they are stale."""

from __future__ import annotations

import textwrap
from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from power_pages import format_percentage, read_current_power_rows, read_untuned_rows
from program_list import FURTHER_PROGRAMS, PROGRAMS
from real_pages import describe_real_bugs
from scope_pages import read_scoped_runs
from series_pages import (
    OWN_SYSTEMS,
    RECORDED,
    count_judgements,
    judge_published,
    list_recorded_defects,
    read_newest_rows,
    read_program_findings,
    read_rows,
)
from untuned import VALID
from validation import FIGURES, TOP

from splitbrain.harness.check.findings import RISKY, SAFE, read_findings
from splitbrain.harness.experiments.track import read_track_results
from splitbrain.targets import FINDINGS

LINE_WIDTH = 160
METHOD_TITLES = {
    "default": "One default run of 30 s",
    "realistic": "On servers with the realistic switches, one default run",
    "search": "A `search` of five minutes",
    "periodic": "A random fault every 10 s",
}
NOTHING_OBSERVED = 2  # recorded histories that are UNKNOWN; tests/checkers/test_manifest.py names them, and checks the verdicts of all


class Headline(NamedTuple):
    """One item of the README's list: a result, and below it what was missed or what limits the result."""

    title: str
    page: str
    result: str
    caveats: list[str]


def format_headlines() -> Iterator[str]:
    """Yield the lines of the README's list."""
    describers = (_describe_track_record, _describe_recordings, _describe_crash_findings, _describe_checkers, _describe_speed)
    for headline in (*_describe_real_bugs(), *_describe_power(), *(describe() for describe in describers)):
        yield f"- **[{headline.title}](docs/evidence/{headline.page}).**"
        yield from _wrap(headline.result, "  ")
        for caveat in headline.caveats:
            yield from _wrap(caveat, "    - ")


def _wrap(text: str, prefix: str) -> list[str]:
    return textwrap.wrap(text, LINE_WIDTH, initial_indent=prefix, subsequent_indent=" " * len(prefix), break_on_hyphens=False)


def _describe_real_bugs() -> Iterator[Headline]:
    """Yield what the default finds in real systems, unless that has not been measured."""
    if described := describe_real_bugs():
        yield Headline("Real bugs found by the default", "power.md#real-versions", *described)


def _describe_power() -> Iterator[Headline]:
    """Yield how often each method finds a seeded bug, unless nothing has been measured."""
    rows = read_current_power_rows()
    if not rows:
        return
    is_set_aside = {row["bug"]: row["set_aside"] for row in rows}
    result = (
        f"Language models wrote two servers for this benchmark, and seeded {len(is_set_aside)} bugs of published kinds in them. "
        f"Of these, {sum(is_set_aside.values()) or 'none'} were set aside until the faults had been designed."
    )
    lines = []
    for method, title in METHOD_TITLES.items():
        tries = [row for row in rows if row["method"] == method]
        set_aside = [row for row in tries if row["set_aside"]]
        if set_aside:
            lines.append(f"{title} finds {format_percentage(tries)} of the bugs, and {format_percentage(set_aside)} of those set aside.")
        elif tries:
            lines.append(f"{title} finds {format_percentage(tries)} of the bugs.")
    if untuned := read_untuned_rows():
        missed = sum(row["outcome"] == VALID for row in untuned)
        lines.append(
            f"Real bugs can be harder. On real systems with a known bug, {missed} of {len(untuned)} default runs of 30 s missed it. "
            "These were hard cases: runs that were tuned for each bug also missed it, or rarely showed it."
        )
    yield Headline("Bugs found without tuning", "power.md", result, lines)


def _describe_track_record() -> Headline:
    findings = read_findings(FINDINGS)
    systems = {each.name: each.system for each in findings if each.system not in OWN_SYSTEMS}
    rows = [row for row in read_track_results(FIGURES / "track.jsonl", findings) if row.finding in systems]
    risky, safe = ([row for row in rows if row.side == side] for side in (RISKY, SAFE))
    found = {row.finding for row in risky if row.right}
    stored = [row for row in read_rows("track") if row["side"] == RISKY and row["finding"].partition("/")[0] not in OWN_SYSTEMS]
    published = judge_published()
    missed = [name for name, is_reproduced in published.items() if not is_reproduced]
    result = (
        f"Splitbrain reproduced {len(found)} known anomalies of {len({systems[name] for name in found})} systems, each with a command "
        f"chosen for it. With safe settings, {len(safe)} control runs gave {sum(row.valid is False for row in safe) or 'no'} false alarms."
    )
    caveats = [
        f"It missed {len(missed)} of {len(published)} further published bugs.",
        f"The chosen commands show their anomaly in {sum(row.right for row in risky)} of {len(risky)} runs. That is repeatability, not a "
        "detection rate. For some anomalies, other commands were tried and then discarded. With their runs included, "
        f"{sum(row['right'] for row in stored)} of {len(stored)} runs showed the anomaly.",
    ]
    return Headline("Real systems", "track-record.md", result, caveats)


def _describe_recordings() -> Headline:
    names = [name for name, case in RECORDED.items() if not case.planted]
    defects = [defect for name in names for defect in list_recorded_defects(name).values()]
    reported = sum(bool(defect["report"]) for defect in defects)
    aided = sum("aid" in defect for defect in defects)
    minor = sum(defect["severity"] == "low" for defect in defects)
    result = (
        f"Recordings of {len(names)} unchanged applications found {len(defects)} model-labelled defects, nearly all of them races. "
        "Model-labelled means that a language model, not a person, judged which findings are defects. "
        f"Of the defects, {minor} are minor, and {reported} had been reported before."
    )
    caveats = [
        f"Each defect was reproduced without Splitbrain: {len(defects) - aided} with plain requests, and {aided} with a slowed database.",
        f"The recorded scripts were written for this benchmark. {_describe_harmless_findings()}",
    ]
    return Headline("Applications", "applications.md#recorded", result, caveats)


def _describe_harmless_findings() -> str:
    """Say how many findings of the completed scopes were harmless."""
    runs = read_scoped_runs()
    judgements = sum((count_judgements(name, row) for name, row in runs.items()), Counter[str]())
    return (
        f"In completed scopes on {len(runs)} of the applications, {judgements['harmless']} of {judgements.total()} findings were harmless; "
        "expect a larger share in others."
    )


def _describe_crash_findings() -> Headline:
    counted = [row for row in read_program_findings() if row["counted"] == "yes"]
    swept = [row for row in counted if row["found by"] == "sweep"]
    result = (
        "A sweep crashes a program at one write, fsync or rename after another. "
        f"Sweeps of {len(PROGRAMS) + len(FURTHER_PROGRAMS)} other projects' programs gave {len(swept)} findings in "
        f"{len({row['program'] for row in swept})} of them. A script reproduces each without Splitbrain."
    )
    caveat = f"The sweeps missed {len(counted) - len(swept)} further finding, which took a schedule of faults written for that program."
    return Headline("Crash points", "programs.md", result, [caveat])


def _describe_checkers() -> Headline:
    recorded = len((TOP / "tests" / "corpora" / "manifest.tsv").read_text().splitlines()) - 1
    result = f"Of {recorded} histories from other projects, {recorded - NOTHING_OBSERVED} get their known verdict."
    caveat = f"The other {NOTHING_OBSERVED} are UNKNOWN instead of valid, because none of their operations observed anything."
    return Headline("Checkers", "validation.md", result, [caveat])


def _describe_speed() -> Headline:
    rows = {row["case"]: row for row in read_newest_rows("peers")}
    cas, append, small = rows["cas-register 1000000"], rows["list-append 1000000 under faults"], rows["cas-register 100000"]
    first = next(row for row in read_newest_rows("first_check") if row["case"] == "cas 1000000")["checks_s"][0]
    result = (
        f"Splitbrain checks a million register operations in {cas['s']:.1f} s, {cas['peer_s'] / cas['s']:.1f} times as fast as Porcupine. "
        f"A million list-append transactions take {append['s']:.1f} s, {append['peer_s'] / append['s']:.0f} times as fast as Elle."
    )
    caveats = [
        f"Porcupine is faster on small histories: for 100,000 operations it takes {small['peer_s']:.2f} s, and Splitbrain "
        f"{small['s']:.2f} s.",
        f"After an installation from source, the first check of a million register operations takes {first:.0f} s.",
    ]
    return Headline("Speed", "benchmarks.md", result, caveats)
