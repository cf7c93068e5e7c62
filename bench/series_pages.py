"""Writes the tables of the track record and of the search in docs/evidence/ from the stored figures, each between its two markers.

`./dev bench series_pages` measures nothing. `./dev bench page` also writes these tables.
"""

from __future__ import annotations

import csv
import json
import math
import re
import statistics
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from hunt import PUBLISHED, SEARCHES
from program_list import CONTROLS
from program_list import PROGRAMS as SWEPT
from prove_applications import KNOWN, PROGRAMS
from prove_effects import CASES as WITHOUT_RULES
from prove_search import FINDINGS as SEARCHED
from prove_search import SIDES
from validation import FIGURES, TOP

from splitbrain.harness.check.findings import read_findings
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.experiments.track import read_track_results
from splitbrain.harness.experiments.track_table import format_track_row, summarize_track_runs
from splitbrain.targets import FINDINGS

BLOCK = re.compile(r"(<!-- figures: (\w+) -->\n).*?(<!-- end of figures -->)", re.DOTALL)
OWN_SYSTEMS = ("quorum_store", "order_service")  # their anomalies are planted, so they say nothing about real systems
Row = dict[str, Any]


def read_newest_rows(name: str) -> list[Row]:
    """Return the newest row of each case in bench/figures/NAME.jsonl."""
    path = FIGURES / f"{name}.jsonl"
    return list({row["case"]: row for row in map(json.loads, path.read_text().splitlines() if path.is_file() else ())}.values())


def format_table(columns: str, lines: Iterable[Sequence[object]]) -> Iterator[str]:
    """Yield the lines of a Markdown table."""
    yield f"| {columns} |"
    yield "|---" * (columns.count("|") + 1) + "|"
    yield from ("| " + " | ".join(map(str, line)) + " |" for line in lines)


def track() -> Iterator[str]:
    """Yield the totals of the known findings, and a table for each system."""
    findings = read_findings(FINDINGS)
    results = read_track_results(FIGURES / "track.jsonl", findings)
    for title, own in (("Other projects' systems", False), ("Splitbrain's own examples", True)):
        yield f"- **{title}:** {summarize_track_runs([each for each in findings if (each.system in OWN_SYSTEMS) is own], results)}"
    for system in dict.fromkeys(finding.system for finding in findings):
        lines = []
        for finding in (finding for finding in findings if finding.system == system):
            row = format_track_row(finding, results)
            about = f"`{finding.name}`: {row['finding']} ({_format_source(row['source'])})"
            lines.append(
                (about, row["system"].removeprefix(system).strip(), row["anomaly"], row["found"], row["first after"], row["control"])
            )
        yield from ("", f"## {system}", "")
        yield from format_table("finding | versions | anomaly | found | first after | control", lines)


def _format_source(source: str) -> str:
    """Return a source that ends with a URL as a link, and any other as it is."""
    if match := re.fullmatch(r"(?:(.+), )?(https://\S+)", source):
        return f"[{match[1] or 'source'}]({match[2]})"
    return source


def published() -> Iterator[str]:
    """Return the table of published findings that are not in the track record."""
    lines = []
    for name, (about, source, line) in PUBLISHED.items():
        tried, outcomes = "not yet", "-"
        if matching := [row for row in read_newest_rows("hunt") if (row.get("published"), row.get("line")) == (name, line)]:
            verdicts = [", ".join(row["broken"]) or ("valid" if row["valid"] is True else "unknown") for row in matching]
            outcomes = "; ".join(f"{verdict}: {verdicts.count(verdict)}" for verdict in sorted(set(verdicts)))
            tried = f"{format_count(len(matching), 'run')}, {sum(row['seconds'] for row in matching) / 60:.0f} min"
        lines.append((f"{about} ({_format_source(source)})", tried, outcomes))
    return format_table("finding | tested | verdicts", lines)


def applications() -> Iterator[str]:
    """Return the table of real programs that were tested with scenarios."""
    newest, lines = {row["case"]: row for row in read_newest_rows("applications") if "verdict" in row}, []
    for name in PROGRAMS:
        if row := newest.get(f"{name}, test"):
            tested, coverage, control = f"`{name}` {row['version']} on {row['setup']}", row["coverage"], newest.get(f"{name}, control")
            points, faults = (f"{coverage[f'{key}_tried']} of {coverage[key]}" for key in ("points", "cases"))
            rules = ", ".join(dict.fromkeys(f'"{finding["rule"]}"' for finding in row["findings"]))
            verdict = f"{rules} is broken" if rules else row["verdict"]
            checked = "{setup}: {verdict} ({coverage[cases_tried]} of {coverage[cases]} faults)".format_map(control) if control else "-"
            known = _format_source(KNOWN.get(name, "-"))
            lines.append((tested, row["lines"], points, faults, f"{row['run_s']} s", verdict, checked, known))
    return format_table("program | scenario lines | points | faults | time | result | control | known", lines)


def effects() -> Iterator[str]:
    """Yield the table of scenarios without rules, and name the cases that have not run."""

    def format_range(values: Iterable[float | None], unit: str = "") -> str:
        known = sorted({round(each) for each in values if each is not None})
        return " to ".join(map(str, dict.fromkeys([known[0], known[-1]]))) + unit if known else "-"

    # A run is replaced only by one of another commit, so that repeating a failed run does not hide it.
    commits = {row["case"]: row["commit"] for row in read_newest_rows("effects")}
    rows = [row for row in map(json.loads, (FIGURES / "effects.jsonl").read_text().splitlines()) if row["commit"] == commits[row["case"]]]
    lines, not_run = [], []
    for name in WITHOUT_RULES:
        for mode, suffix in {"": "", "first ": ", to its first finding", "exhaustive ": ", exhaustive"}.items():
            title, prefix = f"`{name}`{suffix}", f"{name}, {mode}run "
            if own := [row for row in rows if row["case"].startswith(prefix)]:
                done, right = [row for row in own if "verdict" in row], f"{sum(row['passed'] for row in own)} of {len(own)}"
                found = [each["bug"] or f"unexpected: {each['rule']}" for row in done for each in row["findings"]]
                found += [f"{key.replace('_', ' ')}: {bug}" for key in ("only_warned", "missed") for row in done for bug in row[key]]
                result = "; ".join(dict.fromkeys(found or (row["verdict"] for row in done))) or "error"
                counts = format_range(row["coverage"]["cases_tried"] for row in done), format_range(row["trials"] for row in done)
                times = (format_range((row[key] for row in done), " s") for key in ("first_finding_s", "run_s"))
                lines.append((title, result, right, *counts, *times, ", ".join(dict.fromkeys(row["commit"] for row in own))))
            elif not mode:
                not_run.append(title)
    yield from format_table("case | result | right | faults | trials | first finding | time | commit", lines)
    yield from ["", f"Not measured: {', '.join(not_run)}."] if not_run else []


def programs() -> Iterator[str]:
    """Return the table of programs whose crash points were swept."""
    newest, lines = {row["case"]: row for row in read_newest_rows("programs") if "verdict" in row}, []
    for name, program in (SWEPT | CONTROLS).items():
        figures, version = ["", "", "", "not run"], ""
        if row := newest.get(name):
            tried = [f"{row['coverage'][f'{key}_tried']} of {row['coverage'][key]}" for key in ("points", "cases")]
            figures, version = [*tried, f"{row['run_s']:,} s", row["verdict"]], row["version"]
        lines.append((f"{name} {version}".strip(), program.kind, f'["{program.promise}"]({program.source})', program.faults, *figures))
    return format_table("program | kind | promise | faults | points | crashes | time | verdict", lines)


def read_program_findings() -> list[Row]:
    """Return the crash findings in other programs, with how each was found and whether an earlier report is known."""
    return list(csv.DictReader((FIGURES / "program_findings.tsv").read_text().splitlines(), delimiter="\t", quoting=csv.QUOTE_NONE))


def program_findings() -> Iterator[str]:
    """Return the table of the crash findings in other programs."""
    lines = []
    for row in read_program_findings():
        known = "; ".join(part for part in ("no report found" if row["reported"] == "no" else "-", row["source"]) if part != "-")
        lines.append((row["program"], f"[{row['finding']}](../../bench/new/{row['script']})", row["found by"], row["control"], known))
    return format_table("program | finding | found by | control | known", lines)


def searches() -> Iterator[str]:
    """Return the table of searches under safe settings."""
    newest = {row["search"]: row for row in read_newest_rows("hunt") if row.get("line") == SEARCHES.get(row.get("search", ""), "")}
    lines = (
        (
            f"`splitbrain search {row['line']}`",
            f"{row['searched_s'] / 60:.0f} min",
            f"{row['runs']}" + (f" ({row['unknown']} unknown)" if row["unknown"] else ""),
            f"{row['behaviours']:,}",
            ", ".join(f"{kind} in {count}" for kind, count in row["anomalies"].items()) or "none",
        )
        for row in newest.values()
    )
    return format_table("search | time | runs | behaviours | anomalies", lines) if newest else iter(["None has run yet."])


def _median(side: Row) -> tuple[float, bool]:
    """Return the median time to the first anomaly, and whether it is exact. If it is not, it is a lower bound."""
    trials = list(zip(side["first_s"], side["searched_s"], strict=True))
    least = statistics.median(searched_s if first_s is None else first_s for first_s, searched_s in trials)
    return least, least == statistics.median(math.inf if first_s is None else first_s for first_s, _ in trials)


def _format_speedup(ours: tuple[float, bool], baseline: tuple[float, bool]) -> str:
    """Return how many times as fast the search was as random faults, given the `_median` of each."""
    bound = {(True, True): "", (True, False): "over ", (False, True): "under "}.get((ours[1], baseline[1]))
    return "-" if bound is None else f"{bound}{baseline[0] / ours[0]:.1f}"


def comparison() -> Iterator[str]:
    """Yield the table that compares the search with random faults, and a summary."""
    sides = {row["case"]: row for row in read_newest_rows("search") if row["passed"]}
    lines, speeds, behaviour_ratios = [], [], []
    for name in SEARCHED:
        if len(both := [sides[case] for how in SIDES if (case := f"{name}, {how}") in sides]) < len(SIDES):
            continue
        ours, baseline = medians = [_median(side) for side in both]
        speeds += [baseline[0] / ours[0]] if ours[1] else []
        minutes = min(len(side["behaviours"]) for side in both)
        counts = [side["behaviours"][minutes - 1] for side in both] if minutes else []
        behaviour_ratios += [counts[0] / counts[1]] if counts else []
        firsts = [f"{'' if exact else 'over '}{seconds:.0f} s" for seconds, exact in medians]
        shown = [f"{side['invalid']} of {side['runs']}" for side in both]
        lines.append(
            (name, *firsts, _format_speedup(ours, baseline), *shown, f"{counts[0]} : {counts[1]} in {minutes} min" if counts else "-")
        )
    if not speeds or not behaviour_ratios:
        yield "Too few trials yet."
        return
    yield from format_table("finding | first anomaly: search | random | speedup | invalid runs: search | random | behaviours", lines)
    yield ""
    yield (
        f"The search has a median for {len(speeds)} of {len(lines)} findings. On these it was at least "
        f"{statistics.geometric_mean(speeds):.1f} times as fast. It saw {statistics.geometric_mean(behaviour_ratios):.2f} times as "
        "many behaviours (geometric means)."
    )


def shrunk() -> Iterator[str]:
    """Return the table of runs before and after shrinking."""
    lines = (
        (
            f"{row['case']} ({row['anomaly']})",
            row["before"],
            f"{row['after']}: {'; '.join(row['faults']) or 'no fault'}",
            row["shows"].partition(",")[0].partition(";")[0],
            f"{row['replayed']} of {row['replays']}",
            row["took"].replace("the time was up before everything was tried", "time limit reached"),
        )
        for row in read_newest_rows("shrink")
        if "after" in row
    )
    return format_table("case | before | after | reproduced in | replays | effort", lines)


def write_blocks(blocks: Mapping[str, Iterable[str]]) -> None:
    """Replace the lines of the named blocks in docs/evidence/ and the README. Raise LookupError if no page has the markers of one."""
    texts = {name: "\n".join(lines) for name, lines in blocks.items()}
    pages = {path: path.read_text() for path in [TOP / "README.md", *(TOP / "docs" / "evidence").glob("*.md")]}
    if missing := texts.keys() - {name for page in pages.values() for _, name, _ in BLOCK.findall(page)}:
        raise LookupError(f"no page in docs/evidence/ has the markers for: {', '.join(sorted(missing))}")
    for path, page in pages.items():
        path.write_text(BLOCK.sub(lambda match: f"{match[1]}\n{texts[match[2]]}\n\n{match[3]}" if match[2] in texts else match[0], page))


def write_series() -> None:
    """Regenerate this module's blocks. A block's marker holds the name of the function that generates it."""
    makers = (track, published, applications, effects, programs, program_findings, searches, comparison, shrunk)
    write_blocks({make.__name__: make() for make in makers})


if __name__ == "__main__":
    sys.exit(write_series())
