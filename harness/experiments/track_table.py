"""Formats the track record as a table, so that the terminal, the stored page and the documentation agree.

A row says what was found, how often, whether the control raised a false alarm, and how to reproduce it.
"""

from __future__ import annotations

import shlex
import statistics
from collections.abc import Iterator, Sequence
from itertools import pairwise

from splitbrain.harness.check.known.findings import RISKY, SAFE, Finding
from splitbrain.harness.check.known.key_facts import LOCATION_DESCRIPTIONS
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.experiments.track import TrackResult

COLUMNS = ("finding", "system", "setting, fault", "anomaly", "found", "first after", "control", "source", "command")
NOT_YET = "no run yet"


def format_track_row(finding: Finding, rows: Sequence[TrackResult]) -> dict[str, str]:
    """Return a finding's table row as {column: text}."""
    risky, safe = ([row for row in rows if (row.finding, row.side) == (finding.name, side)] for side in (RISKY, SAFE))
    first_violation_times = [row.first_s for row in risky if row.right and row.first_s is not None]
    versions = sorted({version for row in (*risky, *safe) for version in row.versions})
    texts = (
        finding.about,
        f"{finding.system} {', '.join(versions)}".strip(),
        f"{_format_settings(finding)}; {_format_fault(finding)}",
        ", ".join(finding.finds) + (f" on {LOCATION_DESCRIPTIONS[finding.facts.node]}" if finding.facts.node else "") + _format_loss(risky),
        f"{sum(row.right for row in risky)} of {len(risky)}" if risky else NOT_YET,
        f"{statistics.median(first_violation_times):.1f} s" if first_violation_times else "-",
        _format_control(safe) if safe else NOT_YET,
        finding.source or "-",
        f"`splitbrain run {shlex.join(finding.words(RISKY))}`",
    )
    return dict(zip(COLUMNS, texts, strict=True))


def _format_control(safe: Sequence[TrackResult]) -> str:
    alarms, unknown, uncovered = _count_control_problems(safe)
    more = [f"{count} {label}" for count, label in ((unknown, "unknown"), (uncovered, "without coverage")) if count]
    return ", ".join([format_count(len(safe), "run"), format_count(alarms, "alarm"), *more])


def _count_control_problems(safe: Sequence[TrackResult]) -> tuple[int, int, int]:
    """Count the controls that raised a false alarm, had no clear verdict, and lacked coverage."""
    unknown = sum(row.valid not in (True, False) for row in safe)
    return sum(row.valid is False for row in safe), unknown, sum(not row.is_covered for row in safe)


def _format_loss(risky: Sequence[TrackResult]) -> str:
    """Describe the data loss of the median run, if there was any."""
    shares = sorted((row.lost / row.of, row.lost, row.of) for row in risky if row.right and row.lost)
    if not shares:
        return ""
    share, lost, acknowledged = shares[len(shares) // 2]
    return f": {lost:,} of {acknowledged:,} ({share:.0%})"


def _format_settings(finding: Finding) -> str:
    """Describe the options that only the risky side has or, if there are none, those that the safe side adds."""
    risky, safe = (_list_options(finding.words(side)) for side in (RISKY, SAFE))
    if risky_only := [option for option in risky if option not in safe]:
        return ", ".join(risky_only)
    added = [option for option in safe if option not in risky]
    return f"without {', '.join(added)}" if added else "defaults"


def _list_options(words: Sequence[str]) -> list[str]:
    return [value for option, value in pairwise(words) if option in ("-o", "-w")]


def _format_fault(finding: Finding) -> str:
    words = finding.words(RISKY)
    faults = [value for option, value in pairwise(words) if option in ("--nemesis", "--schedule")]
    return faults[0] if faults else "no fault"


def format_track_table(findings: Sequence[Finding], rows: Sequence[TrackResult]) -> Iterator[str]:
    """Yield the lines of the Markdown table, followed by a summary of all runs."""
    yield "| " + " | ".join(COLUMNS) + " |"
    yield "|" + "---|" * len(COLUMNS)
    for finding in findings:
        yield "| " + " | ".join(text.replace("|", "\\|") for text in format_track_row(finding, rows).values()) + " |"
    yield ""
    yield summarize_track_runs(findings, rows)


def summarize_track_runs(findings: Sequence[Finding], rows: Sequence[TrackResult]) -> str:
    """Summarize all runs of these findings."""
    names = {finding.name for finding in findings}
    safe = [row for row in rows if row.side == SAFE and row.finding in names]
    risky = [row for row in rows if row.side == RISKY and row.finding in names]
    if not safe and not risky:
        return "No run yet."
    alarms, unknown, uncovered = _count_control_problems(safe)
    clusters = " and ".join(sorted({row.cluster for row in (*safe, *risky)}))
    tried = [finding for finding in findings if any(row.finding == finding.name for row in rows)]
    systems = len({finding.system for finding in tried})
    findings_text = (
        f"{len(tried)} of {len(findings)} findings were run" if len(tried) < len(findings) else format_count(len(findings), "finding")
    )
    hits, undecided = sum(row.right for row in risky), sum(row.valid not in (True, False) for row in risky)
    return (
        f"{findings_text} on {format_count(systems, 'system')}. Of {format_count(len(risky), 'run')} with the risky setting, "
        f"{hits} showed the anomaly{f' and {undecided} had the verdict unknown' if undecided else ''}. "
        f"Of {format_count(len(safe), 'run')} with the safe one, {alarms} gave a false alarm"
        f"{f' and {unknown} had the verdict unknown' if unknown else ''}; coverage passed in {len(safe) - uncovered}. All on {clusters}."
    )
