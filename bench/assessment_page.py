"""Generates the blocks about assessments in docs/evidence/ from the figures of bench/assessment.py."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from assessment_cases import NAME, read_cases
from evidence_blocks import Row, format_range, format_source, format_table, read_rows

COMMAND = f"./dev bench {NAME} --folder=FOLDER"
TOO_SLOW = "slower than "  # begins the miss of a run that exceeded its case's limit
# A part of a stored miss -> the page's words for it. The first that fits applies, and {} is the number of such misses.
MISS_WORDS = {
    "no table": "no table",
    "services ": "wrong data services or nodes",
    TOO_SLOW: "too slow",
    ": no row": "missing rows: {}",
    ": the probe saw": "figures that the probe disputes: {}",
    "": "wrong or undecided rows: {}",
}


def _read_runs(name: str) -> list[Row]:
    return [run for run in read_rows(NAME) if run["case"].split()[0] == name]


def format_assessed_projects() -> Iterator[str]:
    """Yield the totals of the public projects, and each whose latest run has a miss."""
    projects = {name: case for name, case in read_cases().items() if case.repository}
    tried = {name: runs for name in projects if (runs := _read_runs(name))}
    first, latest = [runs[0] for runs in tried.values()], [runs[-1] for runs in tried.values()]
    right_at_first, right_now = (sum(run["passed"] for run in runs) for runs in (first, latest))
    yield (
        f"The table was right and complete for **{right_now} of {len(projects)}** projects. Splitbrain was corrected on them, "
        f"and got {right_at_first} right without that, so expect less on yours."
    )
    times, load, probed = _format_measures(latest)
    yield f"The probe agreed with {probed}. The last row came after {times}, at a load average of {load}."
    lines = []
    for name, case in projects.items():
        runs = tried.get(name)
        title = f"{case.repository} (held out)" if case.held_out else case.repository
        if not runs:
            lines.append((title, "not run"))
        elif not runs[-1]["passed"]:
            lines.append((title, _format_misses(runs[-1])))
    yield from ("", *format_table("project | miss", lines))
    if tried:
        yield from format_source(COMMAND, NAME, first + latest)


def describe_assessed_projects() -> str:
    """Return the README's sentence."""
    projects = [name for name, case in read_cases().items() if case.repository]
    tried = [runs for name in projects if (runs := _read_runs(name))]
    right = sum(runs[-1]["passed"] for runs in tried)
    return f"{right} of {len(projects)} public Compose projects got a right table of five failures (model-labelled), after tuning on them."


def format_assessed_examples() -> Iterator[str]:
    """Yield the times of this repository's own cases, and the outcomes of all their runs."""
    examples = {name: _read_runs(name) for name, case in read_cases().items() if not case.repository}
    lines = [(name, _count_right_tables(runs), *_format_measures(runs)) for name, runs in examples.items()]
    yield from format_table("case | right tables | last row after | load | probe agrees", lines)
    tried = {name: runs for name, runs in examples.items() if runs}
    if not tried:
        return
    yield from ("", _describe_times(tried), "")
    failures = dict.fromkeys(row["failure"] for runs in tried.values() for run in runs for row in run["rows"])
    outcomes = [(name, *(_count_outcomes(runs, failure) for failure in failures)) for name, runs in tried.items()]
    yield from format_table(" | ".join(["case", *failures]), outcomes)
    yield from format_source(COMMAND, NAME, [run for runs in tried.values() for run in runs])


def _format_misses(run: Row) -> str:
    kinds = Counter(next(words for part, words in MISS_WORDS.items() if part in miss) for miss in run["misses"])
    text = "; ".join(words.format(count) for words, count in kinds.items()) or "right"
    if run["interrupted"]:
        text += " (interrupted)"
    return text


def _count_right_tables(runs: Sequence[Row]) -> str:
    """A table that came late is still right."""
    right = [run for run in runs if all(miss.startswith(TOO_SLOW) for miss in run["misses"])]
    return f"{len(right)} of {len(runs)}" if runs else "not run"


def _describe_times(runs_by_case: Mapping[str, Sequence[Row]]) -> str:
    """Return which runs exceeded their limits, and how many played only the rows."""
    sentences = []
    for name, runs in runs_by_case.items():
        late = Counter(miss for run in runs for miss in run["misses"] if miss.startswith(TOO_SLOW))
        sentences += [f"**{count} of {len(runs)} runs of {name} were {miss}.**" for miss, count in late.items()]
    all_runs = [run for runs in runs_by_case.values() for run in runs]
    rows_only = sum(run["rows_only"] for run in all_runs)
    return " ".join([*sentences, f"Of the {len(all_runs)} runs, {rows_only} omitted the episodes that follow the table."])


def _format_measures(runs: Sequence[Row]) -> tuple[str, str, str]:
    comparisons = [agrees for run in runs for row in run["rows"] for agrees in row["agrees"].values()]
    probed = f"{sum(comparisons)} of {len(comparisons)} figures" if comparisons else "-"
    return format_range((run["table_s"] for run in runs), " s"), format_range((run["load"] for run in runs), digits=1), probed


def _count_outcomes(runs: Sequence[Row], failure: str) -> str:
    return _count([_name_outcome(row) for run in runs for row in run["rows"] if row["failure"] == failure]) or "-"


def _name_outcome(row: Row) -> str:
    if row["valid"] == "unknown":
        return "unknown"
    if not row["valid"]:
        return f"invalid ({', '.join(row['findings'])})"
    return "valid, with a named risk" if row["names_risk"] else "valid"


def _count(texts: Sequence[str]) -> str:
    return "; ".join(f"{count} of {len(texts)}: {text}" for text, count in Counter(texts).items())
