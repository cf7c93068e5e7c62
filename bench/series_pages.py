"""Summarizes the stored series of runs for docs/evidence/: the track record, applications, other programs and searches."""

from __future__ import annotations

import csv
import re
from collections import Counter
from collections.abc import Iterable, Iterator

from evidence_blocks import (
    Row,
    add_up,
    format_commits,
    format_names,
    format_range,
    format_source,
    format_table,
    read_newest_rows,
    read_rows,
)
from hunt import OTHER_ANOMALIES, PUBLISHED, PUBLISHED_CONTROLS, SEARCHES
from program_list import CONTROLS, FURTHER_PROGRAMS
from program_list import PROGRAMS as SWEPT
from prove_applications import KNOWN, PROGRAMS
from prove_effects import CASES as WITHOUT_RULES
from prove_recordings import CASES as RECORDED
from prove_recordings import judge_finding
from validation import FIGURES

from splitbrain.harness.check.findings import RISKY, read_findings
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.experiments.track import TrackResult, read_track_results
from splitbrain.harness.experiments.track_table import summarize_track_runs
from splitbrain.targets import FINDINGS

OWN_SYSTEMS = ("quorum_store", "order_service")  # their anomalies are planted, so they say nothing about real systems


def find_track_commits(results: Iterable[TrackResult]) -> list[Row]:
    """Return the rows of findings.jsonl that describe these runs. Only those rows have a commit, and only `./dev prove` writes them."""
    rows = {(row["case"], row.get("command_to_verdict_s")): row for row in read_rows("findings")}
    keys = ((f"{result.finding} {result.side} {result.seed}", result.seconds) for result in results)
    return [rows[key] for key in keys if key in rows]


def format_track() -> Iterator[str]:
    """Yield the totals of the known findings, a table line for each other project's system, and the findings that some runs missed."""
    findings = read_findings(FINDINGS)
    results = read_track_results(FIGURES / "track.jsonl", findings)
    for title, own in (("Other projects' systems", False), ("Splitbrain's own examples", True)):
        yield f"**{title}:** {summarize_track_runs([each for each in findings if (each.system in OWN_SYSTEMS) is own], results)}"
        yield ""
    newest = {(row.finding, row.side): row for row in results if row.finding.partition("/")[0] not in OWN_SYSTEMS}.values()
    found, valid = ([row.right for row in newest if (row.side == RISKY) is is_risky] for is_risky in (True, False))
    yield (
        f"**The newest run of each finding** on other projects' systems showed the anomaly for {sum(found)} of {len(found)}. "
        f"The newest control was VALID for {sum(valid)} of {len(valid)}. Commits: {format_commits('findings', find_track_commits(newest))}."
    )
    yield ""
    risky = {each.name: [row.right for row in results if (row.finding, row.side) == (each.name, RISKY)] for each in findings}
    lines = []
    for system in dict.fromkeys(each.system for each in findings if each.system not in OWN_SYSTEMS):
        names = [each.name for each in findings if each.system == system]
        runs = [right for name in names for right in risky[name]]
        versions = sorted({version for row in results if row.finding in names for version in row.versions})
        versions = [each for each in versions if not any(other.startswith(f"{each} (") for other in versions)]  # older rows name no fork
        link = f'<a id="{system}"></a>[{system}](../../targets/track/{system}.toml)'
        lines.append((link, ", ".join(versions), format_names(name.partition("/")[2] for name in names), f"{sum(runs)} of {len(runs)}"))
    yield from format_table("system | versions | findings | runs that showed them", lines)
    if missed := [f"`{name}` (in {runs.count(False)} of {len(runs)})" for name, runs in risky.items() if not all(runs)]:
        yield from ("", f"These were missed in some runs: {', '.join(missed)}.")
    stored = [row for row in read_rows("track") if row["side"] == RISKY and row["finding"].partition("/")[0] not in OWN_SYSTEMS]
    yield ""
    yield (
        f"With the runs of [discarded commands](#caveats), {add_up(stored, 'right')} of {len(stored)} runs on other projects' systems "
        "showed the anomaly."
    )
    with_commit = find_track_commits(results)
    yield ""
    yield (
        f"Command: `./dev prove findings`. Commits: {format_commits('findings', with_commit)}, for the {len(with_commit)} of "
        f"{len(results)} runs that [record one](../../bench/figures/findings.jsonl). [Data](../../bench/figures/track.jsonl)."
    )


def format_published() -> Iterator[str]:
    """Yield the verdicts on published findings that are not in the track record."""
    groups: dict[str, list[str]] = {}
    shown = []
    for name, (_, source, line) in PUBLISHED.items():
        rows = [row for row in read_newest_rows("hunt") if (row.get("published"), row.get("line")) == (name, line)]
        shown += rows
        verdicts = Counter(", ".join(row["broken"]) or ("VALID" if row["valid"] is True else "UNKNOWN") for row in rows)
        outcome = "; ".join(f"{verdict} in {count} of {len(rows)} runs" for verdict, count in sorted(verdicts.items())) or "not run"
        groups.setdefault(outcome, []).append(f"[{name}]({source})")
    yield from format_table("finding | verdicts", ((", ".join(links), outcome) for outcome, links in groups.items()))
    reproduced = list(judge_published().values())
    yield from ("", f"Splitbrain missed {reproduced.count(False)} of {len(reproduced)} published findings.")
    yield from format_source("./dev bench hunt", "hunt", shown)


def judge_published() -> dict[str, bool]:
    """Return whether any run has reproduced each published finding that was tried, and is not in the track record."""
    reproduced = {}
    for name, (_, _, line) in PUBLISHED.items():
        rows = [row for row in read_newest_rows("hunt") if (row.get("published"), row.get("line")) == (name, line)]
        if rows and name not in PUBLISHED_CONTROLS:
            anomalies = {anomaly for row in rows for anomaly in row["broken"]}
            reproduced[name] = bool(anomalies - OTHER_ANOMALIES.get(name, set()))
    return reproduced


def format_applications() -> Iterator[str]:
    """Yield the table of real programs that were tested with scenarios."""
    newest, lines = {row["case"]: row for row in read_newest_rows("applications") if "verdict" in row}, []
    for name in PROGRAMS:
        if row := newest.get(f"{name}, test"):
            rules = ", ".join(dict.fromkeys(f'"{finding["rule"]}"' for finding in row["findings"]))
            known = re.sub(r"yes, (https://\S+)", r"[reported earlier](\1)", KNOWN.get(name, ""))
            verdict = (f"{rules} is broken" if rules else row["verdict"]) + (f" ({known})" if known else "")
            control = "{setup}: {verdict}".format_map(newest[f"{name}, control"]) if f"{name}, control" in newest else "-"
            faults = "{cases_tried} of {cases}".format_map(row["coverage"])
            lines.append((f"`{name}` {row['version']} on {row['setup']}", faults, verdict, control))
    yield from format_table("program | faults injected | result | control", lines)
    yield from format_source("./dev prove applications", "applications", newest.values())


def _describe_findings(runs: list[Row]) -> str:
    """Return what the runs of a case without rules found, only warned about or missed, or else their verdicts."""
    done = [row for row in runs if "verdict" in row]
    found = [each["bug"] or f"unexpected: {each['rule']}" for row in done for each in row["findings"]]
    found += [f"{key.replace('_', ' ')}: {bug}" for key in ("only_warned", "missed") for row in done for bug in row[key]]
    return "; ".join(dict.fromkeys(found or (row["verdict"] for row in done))) or "error"


def format_effects() -> Iterator[str]:
    """Yield a table line for each case without rules that has a bug or went wrong, and totals for the others."""
    # A run is replaced only by one of another commit, so that repeating a failed run does not hide it.
    commits = {row["case"]: row["commit"] for row in read_newest_rows("effects")}
    rows = [row for row in read_rows("effects") if row["commit"] == commits[row["case"]]]
    whole, first, exhaustive = (
        {name: runs for name in WITHOUT_RULES if (runs := [row for row in rows if row["case"].startswith(f"{name}, {mode}run ")])}
        for mode in ("", "first ", "exhaustive ")
    )
    clean = {name: runs for name, runs in whole.items() if all(row["passed"] and row["verdict"] == "valid" for row in runs)}
    lines = (
        (
            f"`{name}`",
            _describe_findings(runs),
            f"{add_up(runs, 'passed')} of {len(runs)}",
            format_range((row.get("run_s") for row in runs), " s"),
        )
        for name, runs in whole.items()
        if name not in clean
    )
    yield from format_table("case | found | right | time", lines)
    sentences = [f"In {len(clean)} cases of correct code, all {sum(map(len, clean.values()))} runs were valid."]
    sentences += [
        f"`{name}` ran {len(runs)} times, for {format_range((row['run_s'] for row in runs), ' s')}."
        for name, runs in clean.items()
        if len(runs) > 1
    ]
    if stopped := [
        f"`{name}` {add_up(runs, 'passed')} of {len(runs)} after {format_range((row.get('first_finding_s') for row in runs), ' s')}"
        for name, runs in first.items()
    ]:
        sentences.append(f"Runs that stop at their first finding (`--first`) had the right one: {'; '.join(stopped)}.")
    if runs := [row for each in exhaustive.values() for row in each]:
        sentences.append(f"With `--exhaustive`, {add_up(runs, 'passed')} of {len(runs)} runs of {format_names(exhaustive)} found no more.")
    else:
        sentences.append("No case was run with `--exhaustive`, so faults that were skipped as equivalent may hide bugs.")
    if not_run := [name for name in WITHOUT_RULES if name not in whole]:
        sentences.append(f"There is no complete run of {format_names(not_run)}.")
    yield from ("", " ".join(sentences))
    yield from format_source("./dev prove effects", "effects", rows)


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
    """Yield the defects of each application, the share of harmless findings without tuning, and the fixed shops' verdicts."""
    runs = {(name, script): own for (name, script), own in read_recordings().items() if not RECORDED[name].planted}
    defects = {name: list_recorded_defects(name) for name, _ in runs}
    lines = (
        (f"[{name}](../../bench/applications/{name}/findings.toml)", len(found), sum(bool(each["report"]) for each in found.values()))
        for name, found in defects.items()
    )
    yield from format_table("application | defects | reported earlier", lines)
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
        sentences.append(f"`{name}` was valid in {sum(row['verdict'] == 'valid' for row in own)} of {len(own)} runs.")
    yield from ("", " ".join(sentences))
    yield from format_source("./dev prove recordings", "recordings", (row for own in runs.values() for row in own))


def count_judgements(name: str, row: Row) -> Counter[str]:
    """Count a run's findings by their judgement. A merged finding is as bad as the worst of its names."""
    order = ("defect", "unconfirmed", "harmless", "false", "unjudged")
    judged = ({judge_finding(RECORDED[name].folder, each)[1]["is"] for each in one["names"]} for one in row["findings"])
    return Counter(min(each, key=order.index) for each in judged)


def format_scenarios() -> Iterator[str]:
    """Yield the table of the example projects with planted bugs, and the latency that the relay adds."""
    rows = {row["case"]: row for row in read_newest_rows("scenarios")}
    added = rows.pop("latency")["added_ms"]
    lines = (
        (f"`{name}`", f"{row['right']} of {row['of']}", format_range((run["seconds"] for run in row["runs"]), " s"))
        for name, row in sorted(rows.items())
    )
    yield from format_table("case | right | time of a run", lines)
    yield from ("", f"The relay adds to a round trip: {', '.join(f'{ms} ms for {name}' for name, ms in added.items())}.")
    yield from format_source("./dev prove scenarios", "scenarios", rows.values())


def format_programs() -> Iterator[str]:
    """Yield the programs whose crash points were swept, grouped by verdict. Each name links to the program's promise."""
    newest = {row["case"]: row for row in read_newest_rows("programs") if "verdict" in row}
    groups: dict[tuple[str, str], list[str]] = {}
    for name, program in (SWEPT | CONTROLS).items():
        row = newest.get(name, {"verdict": "not run", "version": ""})
        link = f"[{name}]({program.source}) {row['version']}".strip() + (" (control)" if name in CONTROLS else "")
        if name in newest:
            link += f" at {format_commits('programs', [row])}"
        groups.setdefault((program.faults, row["verdict"]), []).append(link)
    yield from format_table(
        "faults | verdict | programs, and the commit of each sweep", ((*key, ", ".join(links)) for key, links in sorted(groups.items()))
    )
    tried, cases = (add_up((row["coverage"] for row in newest.values()), key) for key in ("cases_tried", "cases"))
    times = format_range((row["run_s"] for row in newest.values()), " s")
    yield from ("", f"The sweeps injected {tried:,} of {cases:,} planned faults, and took {times} each.")
    yield from format_source("./dev prove programs", "programs", newest.values())


def read_program_findings() -> list[Row]:
    """Return the crash findings in other programs, with how each was found and whether an earlier report is known."""
    return list(csv.DictReader((FIGURES / "program_findings.tsv").read_text().splitlines(), delimiter="\t", quoting=csv.QUOTE_NONE))


def format_program_findings() -> Iterator[str]:
    """Yield the table of the crash findings in other programs, and the totals of those that count."""
    lines = []
    for row in read_program_findings():
        notes = {"reported earlier": row["reported"] == "yes", "not counted": row["counted"] == "no", "missed": row["found by"] != "sweep"}
        remark = ", ".join(note for note, applies in notes.items() if applies)
        link = f"[{row['finding']}](../../bench/new/{row['script']})"
        lines.append((row["program"], f"{link} ({remark})" if remark else link))
    yield from format_table("program | finding", lines)
    counted = [row for row in read_program_findings() if row["counted"] == "yes"]
    swept = [row for row in counted if row["found by"] == "sweep"]
    yield ""
    yield (
        f"Sweeps of {len(SWEPT) + len(FURTHER_PROGRAMS)} programs gave {len(swept)} counted findings in "
        f"{len({row['program'] for row in swept})} of them, and missed {len(counted) - len(swept)}."
    )


def format_searches() -> Iterator[str]:
    """Yield the totals of the searches under safe settings."""
    newest = {row["search"]: row for row in read_newest_rows("hunt") if row.get("line") == SEARCHES.get(row.get("search", ""), "")}
    found = [f"`{kind}` in {format_count(n, 'run')} of `{name}`" for name, row in newest.items() for kind, n in row["anomalies"].items()]
    minutes = format_range(row["searched_s"] / 60 for row in newest.values())
    yield (
        f"The {len(newest)} searches took {minutes} minutes each. They made {add_up(newest.values(), 'runs')} runs, of which "
        f"{add_up(newest.values(), 'unknown')} were UNKNOWN. They found {' and '.join(found) or 'nothing'}."
    )
    yield from format_source("./dev bench hunt", "hunt", newest.values())


def format_shrunk() -> Iterator[str]:
    """Yield the totals of the runs that were shrunk."""
    rows = read_newest_rows("shrink")
    shrunk = [row for row in rows if "after" in row]
    before, after = (format_range(int(row[key].split()[0]) for row in shrunk) for key in ("before", "after"))
    yield (
        f"`shrink` reduced {len(shrunk)} of {len(rows)} failing runs, which had {before} faults, to {after}. The anomaly recurred in "
        f"{add_up(shrunk, 'replayed')} of {add_up(shrunk, 'replays')} replays of the reduced runs. "
        f"In {sum('the time was up' in row['took'] for row in shrunk)} cases, the time limit ended the search for a still smaller run."
    )
    yield from format_source("./dev prove shrink --for=260 --jobs=3", "shrink", rows)
