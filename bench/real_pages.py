"""Summarizes `./dev bench real` for docs/evidence/ and the README. Only an investigated run counts as having found a bug."""

from __future__ import annotations

import statistics
import tomllib
from collections.abc import Iterator, Sequence

import evidence_blocks
from evidence_blocks import Row, format_names, format_range, format_source, format_table, read_rows
from real_cases import BUGS, CONTROLS, VERSIONS
from untuned import ERROR, FOUND, OTHER, UNKNOWN, VALID

BUG, FALSE_ALARM, DOCUMENTED, UNEXPLAINED = "bug", "false alarm", "documented", "unexplained"
INVALID = (FOUND, OTHER)
VERDICTS = {FOUND: "INVALID", OTHER: "INVALID", VALID: "VALID", UNKNOWN: "UNKNOWN", ERROR: "no verdict"}
NO_ROWS = "No runs are stored."
SHORT_RUN_S = 60


def read_real_findings() -> dict[str, Row]:
    """Return the investigated findings by name."""
    path = evidence_blocks.FIGURES / "real_findings.toml"
    return tomllib.loads(path.read_text()) if path.is_file() else {}


def read_part(part: str) -> list[Row]:
    """Return the newest row of each case and seed. Each gets `findings`: name -> label of those that explain it."""
    rows = (row for row in read_rows("real") if row["part"] == part)
    newest = {(row["name"], row["seed"]): row for row in rows}
    findings = read_real_findings()
    for row in newest.values():
        explaining = {name: finding["label"] for name, finding in findings.items() if row["case"] in finding["runs"]}
        row["findings"] = explaining if row["outcome"] in INVALID else {}
    return [newest[key] for key in sorted(newest)]


def _name_bugs(rows: Sequence[Row]) -> set[str]:
    return {name for row in rows for name, label in row["findings"].items() if label == BUG}


def _select_hits(rows: Sequence[Row]) -> list[Row]:
    return [row for row in rows if BUG in row["findings"].values()]


def _count_early(hits: Sequence[Row]) -> int:
    return sum(row["first_s"] is not None and row["first_s"] <= SHORT_RUN_S for row in hits)


def _format_median_wall(rows: Sequence[Row]) -> str:
    return f"{statistics.median(row['wall_s'] for row in rows):.0f} s"


def _describe_run(row: Row) -> str:
    verdict = VERDICTS[row["outcome"]]
    if row["outcome"] not in INVALID:
        return verdict
    when = "" if row.get("first_s") is None else f" at {row['first_s']:.0f} s"
    return f"{verdict}{when} ({format_names(row['findings']) if row['findings'] else 'not investigated'})"


def _describe_runs(name: str, rows: Sequence[Row]) -> str:
    return "; ".join(_describe_run(row) for row in rows if row["name"] == name) or "not run"


def _format_load(rows: Sequence[Row]) -> str:
    return format_range((row["mean_load"] for row in rows), digits=1)


def format_real_bugs() -> Iterator[str]:
    """Yield the totals, and each run's verdict on every listed version."""
    rows = read_part(BUGS)
    if not rows:
        yield NO_ROWS
        return
    hits = _select_hits(rows)
    episodes = statistics.median(len(row.get("episodes", ())) for row in rows)
    found = (len(_name_bugs(rows)), f"{len(hits)} of {len(rows)}", _count_early(hits))
    columns = f"distinct bugs | runs with a bug | within {SHORT_RUN_S} s | median episodes | median wall time | load average"
    yield from format_table(columns, [(*found, f"{episodes:g}", _format_median_wall(rows), _format_load(rows))])
    lines = ((f"`{name}`", f"[{version['bug']}]({version['source']})", _describe_runs(name, rows)) for name, version in VERSIONS.items())
    yield from ("", *format_table("version | listed bug | verdicts, by seed", lines))
    yield from format_source("./dev bench real", "real", rows)


def _summarize_controls(rows: Sequence[Row]) -> str:
    invalid = [row for row in rows if row["outcome"] in INVALID]
    undecided = sum(row["outcome"] in (UNKNOWN, ERROR) for row in rows)
    text = f"Of {len(rows)} runs on fixed versions and other controls, {len(invalid)} ended INVALID and {undecided} undecided."
    if invalid:
        false = sum(not {FALSE_ALARM, DOCUMENTED}.isdisjoint(row["findings"].values()) for row in invalid)
        unexplained = sum(set(row["findings"].values()) <= {UNEXPLAINED} for row in invalid)
        text += f" False alarms: {false}; unexplained: {unexplained}."
    return text


def format_real_controls() -> Iterator[str]:
    """Yield the verdicts on fixed versions and on servers without a known bug."""
    rows = read_part(CONTROLS)
    if not rows:
        yield NO_ROWS
        return
    unexpected = dict.fromkeys(row["name"] for row in rows if row["outcome"] != VALID)
    exceptions = f" Not always VALID: {format_names(unexpected)}." if unexpected else ""
    yield _summarize_controls(rows) + exceptions
    yield from format_source("./dev bench real --parts controls", "real", rows)


def describe_real_bugs() -> str:
    """Return the README's sentence, or "" until the default has run on every version."""
    rows = read_part(BUGS)
    if VERSIONS.keys() - {row["name"] for row in rows}:
        return ""
    found = f"found one in {len(_select_hits(rows))} of {len(rows)} runs"
    return f"On real systems with a known bug, the default faults {found} (model-labelled), after tuning on them."
