"""Summarizes the completed scopes on real applications, and the runs of prove_accepted.py, for docs/evidence/applications.md."""

from __future__ import annotations

import csv
from collections import Counter
from collections.abc import Iterator

from evidence_blocks import Row, format_names, format_source, format_table, read_judged_rows, read_newest_rows, read_rows
from prove_recordings import CASES, judge_finding
from series_pages import count_judgements
from validation import FIGURES

SCOPE = "likely-races"
SAME_SCRIPTS = ("use.py", "use_oscar.py")  # they send the same requests
COLUMNS = "application | recording | trials | their time | known defects found | findings | harmless | false | cause is right"


def read_scoped_runs() -> dict[str, Row]:
    """Return each application's newest run of the scope."""
    rows = (row for row in read_rows("recordings") if row.get("scope") == SCOPE)
    return dict(sorted({row["case"].partition(",")[0]: row for row in rows}.items()))


def _list_known_defects(name: str) -> set[str]:
    """Return the defects that the same script had shown in a run without a scope."""
    rows = (row for row in read_rows("recordings") if row["case"].startswith(f"{name},") and row.get("script") in SAME_SCRIPTS)
    return {key for row in rows if not row.get("scope") for key in _list_defects(name, row)}


def _list_defects(name: str, row: Row) -> set[str]:
    judged = (judge_finding(CASES[name].folder, each) for finding in row["findings"] for each in finding["names"])
    return {key for key, entry in judged if entry["is"] == "defect"}


def _count_right_causes(name: str, row: Row) -> tuple[int, int]:
    """Return how many findings name the right read, and how many name one. A cause without a label counts as wrong."""
    lines = csv.DictReader((FIGURES / "recording_causes.tsv").read_text().splitlines(), delimiter="\t", quoting=csv.QUOTE_NONE)
    right = {(line["finding"], line["cause"]) for line in lines if line["application"] == name and line["right"] == "yes"}
    named = [(finding["names"][0], finding["cause"]) for finding in row["findings"] if " acted on " in finding["cause"]]
    return sum(each in right for each in named), len(named)


def format_recording_scopes() -> Iterator[str]:
    """Yield a table line for each application, the totals, and the known defects that were missed."""
    lines, missed, totals = [], [], Counter[str]()
    runs = read_scoped_runs()
    for name, row in runs.items():
        known, found = _list_known_defects(name), _list_defects(name, row)
        judgements, (right, named) = count_judgements(name, row), _count_right_causes(name, row)
        totals.update(judgements)
        totals.update(findings=judgements.total(), right=right, named=named)
        missed += [f"{name}/{key}" for key in sorted(known - found)]
        cost = f"{row['recording_s']:.0f} s", row["trials"], f"{row['testing_s']:.0f} s"
        counts = judgements.total(), judgements["harmless"], judgements["false"]
        title = f"[{name}](../../bench/applications/{name}/findings.toml)"
        lines.append((title, *cost, f"{len(known & found)} of {len(known)}", *counts, f"{right} of {named}"))
    yield from (*format_table(COLUMNS, lines), "")
    yield (
        f"Of {totals['findings']} findings, {totals['harmless']} are harmless ({100 * totals['harmless'] / totals['findings']:.0f} %), "
        f"{totals['false']} false, and {totals['unconfirmed'] + totals['unjudged']} not confirmed. The cause is right in {totals['right']} "
        f"of the {totals['named']} that name a read ({100 * totals['right'] // totals['named']} %). Known defects that were missed: "
        f"{format_names(missed)}."
    )
    yield from format_source(f"./dev prove recordings NAME --scope={SCOPE}", "recordings", runs.values())


def format_complete_runs() -> Iterator[str]:
    """Yield a table line for the newest run without a scope or time limit of each application and commit."""
    rows = {(row["case"].partition(",")[0], row["commit"]): row for row in read_judged_rows("complete_runs")}
    lines = []
    for (name, commit), row in rows.items():
        faults = "{cases_tried} of {cases}".format_map(row["coverage"])
        times = f"{row['recording_s']:.0f} s", f"{row['testing_s']:.0f} s"
        lines.append((name, f"`{commit}`", faults, row["trials"], *times, len(row["findings"]), len(_list_defects(name, row))))
    yield from format_table("application | commit | faults tried | trials | recording | trials' time | findings | defects", lines)
    yield from format_source("./dev prove recordings NAME --complete", "complete_runs", rows.values())


def format_accepted() -> Iterator[str]:
    """Yield the table of the runs with accepted findings."""
    rows = read_newest_rows("accepted")
    lines = ((row["case"], row["exit"], format_names(row.get("findings", ()))) for row in rows)
    yield from format_table("run | exit code | new findings", lines)
    yield from format_source("./dev prove accepted", "accepted", rows)
