"""Generates the blocks of the evidence about known anomalies, applications and crash points."""

from __future__ import annotations

import csv
from collections import Counter
from collections.abc import Iterator

from crash_bugs import CORRECT, PLANTED
from evidence_blocks import Row, add_up, format_names, format_source, format_table, read_judged_rows, read_newest_rows, read_rows
from hunt import OTHER_ANOMALIES, PUBLISHED, PUBLISHED_CONTROLS
from program_list import FURTHER_PROGRAMS
from program_list import PROGRAMS as SWEPT
from recordings import CASES as RECORDED
from recordings import judge_finding
from validation import FIGURES

from splitbrain.harness.check.known.findings import RISKY, read_findings
from splitbrain.harness.experiments.track import read_track_results
from splitbrain.targets import FINDINGS

OWN_SYSTEMS = ("quorum_store", "order_service")  # their anomalies are planted, so they say nothing about real systems


def format_track() -> Iterator[str]:
    """Yield the totals of the known findings in other projects' systems that have stored runs, and those that some runs missed."""
    stored = read_track_results(FIGURES / "track.jsonl", read_findings(FINDINGS))
    runs = [run for run in stored if run.finding.partition("/")[0] not in OWN_SYSTEMS]
    risky = [run for run in runs if run.side == RISKY]
    controls = [run for run in runs if run.side != RISKY]
    findings = {run.finding for run in risky}
    missed = sorted({run.finding for run in risky if not run.right})
    all_risky = [row for row in read_rows("track") if row["side"] == RISKY and row["finding"].partition("/")[0] not in OWN_SYSTEMS]
    yield (
        f"For {len(findings)} findings on {len({name.partition('/')[0] for name in findings})} systems, "
        f"{sum(run.right for run in risky)} of {len(risky)} runs showed the anomaly. Some runs missed {format_names(missed)}. "
        f"With the commands that were tried and discarded, {add_up(all_risky, 'right')} of {len(all_risky)} runs showed it. "
        f"Of {len(controls)} runs of the controls, {sum(run.valid is False for run in controls)} were INVALID."
    )
    yield from format_source("splitbrain track --figures bench/figures/track.jsonl", "track", all_risky)


def format_published() -> Iterator[str]:
    """Yield the published findings outside the track record that were missed."""
    reproduced = judge_published()
    missed = [f"[{name}]({PUBLISHED[name][1]})" for name, was_found in reproduced.items() if not was_found]
    yield f"**Splitbrain missed {len(missed)} of {len(reproduced)} other published bugs**, in runs of a few minutes: {', '.join(missed)}."
    yield from format_source("./dev bench hunt", "hunt", (row for row in read_newest_rows("hunt") if "published" in row))


def describe_published() -> str:
    """Return the README's sentence on the same findings, or "" if none was tried."""
    reproduced = judge_published()
    missed = sum(not was_found for was_found in reproduced.values())
    return f"Splitbrain missed {missed} of {len(reproduced)} other published bugs, in runs of a few minutes." if reproduced else ""


def judge_published() -> dict[str, bool]:
    """Return whether any run has reproduced each published finding that was tried, and is not in the track record."""
    reproduced = {}
    for name, (_, _, line) in PUBLISHED.items():
        rows = [row for row in read_newest_rows("hunt") if (row.get("published"), row.get("line")) == (name, line)]
        if rows and name not in PUBLISHED_CONTROLS:
            anomalies = {anomaly for row in rows for anomaly in row["broken"]}
            reproduced[name] = bool(anomalies - OTHER_ANOMALIES.get(name, set()))
    return reproduced


def list_recorded_defects(name: str, script: str = "") -> dict[str, Row]:
    """Return an application's defects that a recording of this script, or of any, has found, and that its reproduce.py has shown."""
    seen = next((row["seen"] for row in read_newest_rows("recordings") if row["case"] == f"{name}, reproduced"), {})
    runs = (row for (each, used), own in read_recordings().items() if each == name and script in ("", used) for row in own)
    judged = dict(judge_finding(RECORDED[name].folder, each) for row in runs for one in row["findings"] for each in one["names"])
    return {key: each for key, each in judged.items() if each["is"] == "defect" and not seen.get(key, "NOT").startswith("NOT")}


def read_recordings() -> dict[tuple[str, str], list[Row]]:
    """Return the runs that gave a verdict, by case and script."""
    runs: dict[tuple[str, str], list[Row]] = {}
    for row in (row for row in read_rows("recordings") if "verdict" in row):
        runs.setdefault((row["case"].partition(",")[0], row["script"]), []).append(row)
    return dict(sorted(runs.items()))


def format_recordings() -> Iterator[str]:
    """Yield the number of defects, the share of harmless findings without tuning, and the fixed shops' verdicts."""
    runs = {(name, script): own for (name, script), own in read_recordings().items() if not RECORDED[name].planted}
    defects = {name: list_recorded_defects(name) for name, _ in runs}
    first_runs = [(name, own[0]) for (name, _), own in runs.items() if not own[0].get("scope")]
    untuned = sum((count_judgements(name, row) for name, row in first_runs), Counter[str]())
    every = [defect for found in defects.values() for defect in found.values()]
    minor = sum(defect["severity"] == "low" for defect in every)
    reported = sum(bool(defect["report"]) for defect in every)
    aided = sum("aid" in defect for defect in every)
    sentences = [
        f"Of {len(every)} model-labelled defects in {len(defects)} applications, {minor} are minor, and {reported} had been reported.",
        f"Plain requests reproduce {len(every) - aided}, and {aided} need a slowed database.",
        f"In each script's first run, before any tuning to it, {untuned['harmless']} of {untuned.total()} findings were harmless.",
    ]
    for name, own in ((name, own) for (name, _), own in read_recordings().items() if RECORDED[name].planted == "none"):
        sentences.append(f"The correct example `{name}` was VALID in {sum(row['verdict'] == 'valid' for row in own)} of {len(own)} runs.")
    yield " ".join(sentences)
    yield from format_source("./dev bench recordings", "recordings", (row for own in runs.values() for row in own))


def count_judgements(name: str, row: Row) -> Counter[str]:
    """Count a run's findings by their judgement. A merged finding is as bad as the worst of its names."""
    order = ("defect", "unconfirmed", "harmless", "false", "unjudged")
    judged = ({judge_finding(RECORDED[name].folder, each)[1]["is"] for each in one["names"]} for one in row["findings"])
    return Counter(min(each, key=order.index) for each in judged)


def format_reported() -> Iterator[str]:
    """Yield a table line for each naming and options. A later run of the same cases replaces an earlier one."""
    groups: dict[tuple[str, str], dict[tuple[str, ...], Row]] = {}
    for row in read_judged_rows("reported"):
        groups.setdefault((row["naming"], row["options"]), {})[row["variant"], *row["cases"]] = row
    lines = []
    for (naming, options), newest in groups.items():
        bugs = {case for row in newest.values() if row["variant"] == "bugs" for case in row["cases"]}
        found = {case for row in newest.values() for case in row["found"]}
        alarms = [len(row["false_alarms"]) for row in newest.values() if row["variant"] == "twins"]
        missed = format_names(sorted(bugs - found))
        lines.append((naming, f"`{options or '-'}`", f"{len(found)} of {len(bugs)}", missed, sum(alarms) if alarms else "not run"))
    yield from format_table("names of tables | options | bugs found | missed | false alarms on the twins", lines)
    yield from format_source("./dev bench reported", "reported", (row for newest in groups.values() for row in newest.values()))


def format_program_findings() -> Iterator[str]:
    """Yield the totals of the crash findings in other programs that break a clear promise."""
    lines = (FIGURES / "program_findings.tsv").read_text().splitlines()
    counted = [row for row in csv.DictReader(lines, delimiter="\t", quoting=csv.QUOTE_NONE) if row["counted"] == "yes"]
    swept = [row for row in counted if row["found by"] == "sweep"]
    programs = dict.fromkeys(row["program"] for row in swept)
    yield (
        f"Sweeps of {len(SWEPT) + len(FURTHER_PROGRAMS)} unchanged programs gave {len(swept)} model-labelled findings in "
        f"{len(programs)} of them: {', '.join(programs)}. Of these findings, {sum(row['reported'] == 'yes' for row in swept)} had been "
        f"reported. The sweeps missed {len(counted) - len(swept)} that a written schedule showed."
    )
    yield from format_source("./dev bench programs", "programs", read_newest_rows("programs"))


def format_crash_bugs() -> Iterator[str]:
    """Yield the totals of the sweeps of stores with planted bugs and of correct stores, and name those that failed or lack a row."""
    newest = {row["case"]: row for row in read_newest_rows("crash_bugs")}
    planted, correct = ([newest[name] for name in names if name in newest] for names in (PLANTED, CORRECT))
    missing = [name for name in PLANTED if name not in newest]
    failed = [row["case"] for row in (*planted, *correct) if not row["passed"]]
    yield (
        f"On {len(planted)} stores with a planted bug, {add_up(planted, 'right')} of {add_up(planted, 'runs')} sweeps found the bug. "
        f"Of {len(CORRECT)} correct stores, {len(correct)} were swept, and {add_up(correct, 'passed')} were VALID."
        + (f" These failed: {format_names(failed)}." if failed else "")
        + (f" The bugs without results are {format_names(missing)}." if missing else "")
    )
    yield from format_source("./dev bench crash_bugs", "crash_bugs", [*planted, *correct])
