"""Writes the generated summaries of docs/evidence/, and all other generated figures of the manual, from the rows in bench/figures/.

`./dev bench page` measures nothing; it uses the newest row of each case.
"""

from __future__ import annotations

import re
import statistics
import sys
from collections.abc import Iterator

import power_pages
import real_pages
import reported_page
import scope_pages
import series_pages
import waits
from assessment_page import format_assessed_examples, format_assessed_projects
from evidence_blocks import (
    Row,
    add_up,
    fill_blocks,
    format_commits,
    format_data_link,
    format_names,
    format_range,
    format_source,
    format_table,
    read_newest_rows,
    read_rows,
    wrap_paragraphs,
)
from fault_table import format_faults
from headlines import format_headlines
from matrix import write_pages
from peers import GROUPS, PEERS
from prove_crash_bugs import CORRECT, PLANTED
from prove_sql import CONTROLS as SQL_CONTROLS
from prove_sql import PUBLISHED as SQL_PUBLISHED
from prove_stacks import CASES as STACK_CASES
from public_projects import format_public_projects
from sweep_systems import SYSTEMS
from validation import FIGURES

CHECKER_VALIDATIONS = (
    "agreement", "list_append", "monitors", "objects", "purpose", "register", "rw_register", "serial", "set_full", "weak_isolation",
    "weak_registers",
)  # fmt: skip
# `./dev prove findings` is not listed: its runs are counted in the track record.
RUN_VALIDATIONS = {
    "safe": "the example systems with every pattern on are never INVALID under random faults",
    "random": "random schedules cause no false alarm, leftover fault or hang",
    "busy": "attached runs at a load average above 20 have no wrong verdict, crash or leftover",
    "kill9": "no fault remains if the harness or its agent is killed at any moment",
    "urls": "each kind of URL works for an ordinary user, leaves the data as it was, and refuses bad input",
    "projects": "an [unprepared compose project](../../bench/projects) gets the right verdict from one command, and is restored",
    "determinism": "the same history gives byte-identical results",
    "garbage": "malformed files get a verdict or a clear error",
}
OTHER_RUN_VALIDATIONS = (
    "bare", "by_hand", "compose", "crashes", "etcd", "first_proof", "long_runs", "look", "machines", "overlap", "pages", "replay", "specs",
    "tutorial",
)  # fmt: skip
# Each peer appears at a small and a large size if it was measured at both, so that the table shows losses as well as wins.
SHOWN_HISTORIES = (
    "cas-register 10000, 20 % timeouts",
    "cas-register 100000",
    "cas-register 1000000",
    "cas-register 1000000, 20 clients a key",
    "102 logs of etcd",
    "list-append 100000 under faults",
    "list-append 1000000 under faults",
    "read-committed 80000",
    "read-committed 1000000",
    "set-object 1000000",
)
RETIRED_CASE = "event loop blocked"  # these cases of `kill9` are covered by tests/nemeses/test_agent.py
BATCH_NUMBERS = re.compile(r"\b(\d+ (random )?histories|seed \d+|histories \d+ to \d+|from \d+( on)?)\b|\b\d{4,}\b")


def format_speed() -> Iterator[str]:
    """Yield a table of typical histories beside other tools, and count the losses among all histories."""
    newest = {row["case"]: row for row in read_newest_rows("peers")}
    lines = []
    for row in (newest[name] for name in SHOWN_HISTORIES):
        over = "over " if "none" in row["peer_verdict"] else ""
        theirs = f"{PEERS[row['peer']].title}: {over}{row['peer_s']:.2f} s, {row['peer_own_mb']:,} MB"
        lines.append(
            (row["case"], f"{row['s']:.2f} s, {row['own_mb']:,} MB", theirs, f"{over}{row['peer_s'] / row['s']:.1f}", f"`{row['commit']}`")
        )
    yield from format_table("history | Splitbrain | other tool | speedup | commit", lines)
    names = [row.name for group in ("realistic", "synthetic") for row in GROUPS[group]()]
    compared = [newest[name] for name in names if "peer_verdict" in newest.get(name, {})]
    behind = [row["s"] - row["peer_s"] for row in compared if row["s"] > row["peer_s"]]
    yield ""
    yield (
        f"Of all {len(compared)} comparisons, Splitbrain is slower in {len(behind)}, by at most {max(behind, default=0):.1f} s, and "
        f"needs more memory in {sum(row['own_mb'] > row['peer_own_mb'] for row in compared)}. "
        f"There were {sum(not row['passed'] for row in compared) or 'no'} wrong or differing verdicts. "
        f"Commits: {format_commits('peers', compared)}."
    )


def format_workload_speed() -> Iterator[str]:
    """Yield the median and the longest check time of the workloads' valid and invalid runs."""
    newest = {row["case"]: row for row in read_newest_rows("peers")}
    names = [row.name for row in GROUPS["workloads"]() if f"{row.name}, invalid" in newest]
    lines = []
    for title, suffix in (("valid", ""), ("invalid", ", invalid")):
        rows = [newest[name + suffix] for name in names]
        slowest = max(rows, key=lambda row: row["s"])
        longest = f"{slowest['s']:.1f} s (`{slowest['case'].removeprefix('run of ').removesuffix(suffix)}`)"
        median = f"{statistics.median(row['s'] for row in rows):.1f} s"
        lines.append((f"{len(rows)} {title}", median, longest, format_range((row["own_mb"] for row in rows), " MB")))
    yield from format_table("runs | median | longest | memory", lines)
    yield ""
    measured = [newest[name + suffix] for name in names for suffix in ("", ", invalid")]
    yield f"Commits: {format_commits('peers', measured)}."


def format_first_checks() -> Iterator[str]:
    """Return the table of the first checks of each history."""
    lines = []
    for row in read_newest_rows("first_check"):
        times = row["checks_s"]
        first_five = ", ".join(f"{seconds:.1f}" for seconds in times[:5]) + " s"
        with_kernels = f"{times[-1]:.1f} s, after {row['fast_after_s']:.0f} s" if row.get("fast_after_s") else "not measured"
        lines.append((row["case"], first_five, f"{max(times):.1f} s", with_kernels, f"`{row['commit']}`"))
    return format_table("history | first five checks | slowest check | with kernels | commit", lines)


def format_shapes() -> Iterator[str]:
    """Yield how much longer other shapes of files take than plain JSON lines."""
    rows = read_newest_rows("shapes")
    slow = sorted({row["case"].split(", ")[-1] for row in rows if row["per_byte"] > 2})
    clocks = " or ".join(sorted({row["clock"] for row in rows}))
    yield (
        f"In {len(rows)} cases, a check took {format_range((row['ratio'] for row in rows), digits=1)} times the {clocks} time of plain "
        f"JSON lines, with a median of {statistics.median(row['ratio'] for row in rows):.1f}; {add_up(rows, 'is_right')} verdicts were "
        f"right. Per uncompressed byte, it took up to {max(row['per_byte'] for row in rows):.1f} times as long"
        + (f", and more than twice as long for {', '.join(slow)}." if slow else ".")
        + f" Commits: {format_commits('shapes', rows)}."
    )


def _read_agreeing_rows(name: str) -> list[Row]:
    """Return the rows of a checker's validation since each case's last disagreement with the oracle."""
    cases: dict[str, list[Row]] = {}
    for row in read_rows(name):
        case = BATCH_NUMBERS.sub("", row["case"]).strip(" ,:")
        if int(row.get("mismatches", row.get("differ", 0))):
            cases[case] = []
        elif row.get("histories"):
            cases.setdefault(case, []).append(row)
    return [row for rows in cases.values() for row in rows]


def format_oracles() -> Iterator[str]:
    """Yield the number of histories on which each checker and its oracle agreed."""
    lines, total = [], 0
    for name in CHECKER_VALIDATIONS:
        rows = _read_agreeing_rows(name)
        histories = add_up(rows, "histories")
        total += histories
        lines.append((format_data_link(name, f"`./dev prove {name}`"), f"{histories:,}", format_commits(name, rows)))
    yield from (f"The two answers agreed on {total:,} histories. A disagreement resets the count of its case to zero.", "")
    yield from format_table("command | histories | commits", lines)


def format_mutants() -> Iterator[str]:
    """Yield how many mutants of each list the tests killed."""
    lines, scores = [], []
    for name in sorted(path.stem for path in FIGURES.glob("mutate_*.jsonl")):
        rows = read_rows(name)
        parts = {row["part"]: row for row in rows if "mutants" in row}.values()
        mutants = {(row["part"], row["mutant"]): row for row in rows if "mutant" in row}.values()
        scores.extend(parts)
        killed = f"{add_up(parts, 'killed')} of {add_up(parts, 'mutants')}"
        lines.append((format_data_link(name, f"`./dev bench {name}`"), killed, format_commits(name, mutants)))
    yield from (f"The tests killed {add_up(scores, 'killed'):,} of {add_up(scores, 'mutants'):,} mutants.", "")
    yield from format_table("command | killed | commits", lines)


def _summarize_cases(name: str) -> tuple[str, str, str]:
    """Return a validation's command as a link to its script, how many of its cases passed when they last ran, and at which commits."""
    rows = [row for row in read_newest_rows(name) if RETIRED_CASE not in row["case"]]
    command = f"[`./dev prove {name}`](../../bench/prove_{name}.py)"
    return command, f"{add_up(rows, 'passed')} of {len(rows)}", format_commits(name, rows)


def format_runs() -> Iterator[str]:
    """Yield how many cases of each validation that makes whole runs passed when they last ran."""
    lines = ((requirement, *_summarize_cases(name)) for name, requirement in RUN_VALIDATIONS.items())
    yield from format_table("requirement | command | passed | commits", lines)
    yield from ("", "The scripts of these further validations state their requirements:", "")
    yield from format_table("command | passed | commits", map(_summarize_cases, OTHER_RUN_VALIDATIONS))


def format_sweep() -> Iterator[str]:
    """Yield the totals of the runs without faults, and name the systems with other verdicts or without runs."""
    newest = read_newest_rows("sweep")
    systems = {name: [row for row in newest if re.fullmatch(rf"{name} on \d+", row["case"])] for name in SYSTEMS}
    rows = [row for each in systems.values() for row in each]
    others = [f"{n} of `{name}`" for name, each in systems.items() if (n := add_up(each, "runs") - add_up(each, "valid"))]
    missing = [name for name, each in systems.items() if not each]
    yield (
        f"Of {add_up(rows, 'runs'):,} runs on {len(systems) - len(missing)} set-ups, {add_up(rows, 'valid'):,} were VALID."
        + (f" The others are {', '.join(others)}." if others else "")
        + f" The script had to repeat {add_up(rows, 'repeated')} runs."
        + (f" There is no run of {format_names(missing)}." if missing else "")
    )
    yield from format_source("./dev prove sweep", "sweep", rows)


def format_long_runs() -> Iterator[str]:
    """Yield the size, memory and check time of the ten-minute runs."""
    rows = [row for row in read_newest_rows("long_runs") if row["case"].endswith(", 10 minutes")]
    yield (
        f"In {len(rows)} runs of {format_range(row['ops'] for row in rows)} operations, the harness used "
        f"{format_range((mb for row in rows for mb in row['memory_mb']), ' MB')} under load and up to "
        f"{max(row['peak_mb'] for row in rows):,} MB while checking. The verdict took {format_range(row['verdict_s'] for row in rows)} s."
    )
    yield from format_source("./dev prove long_runs", "long_runs", rows)


def format_isolation() -> Iterator[str]:
    """Yield the table of the comparison with Hermitage."""
    rows = [row for row in read_newest_rows("isolation") if "ours" in row]
    lines = ((row["system"], f"{len(row['differs'])} of {row['compared']}") for row in rows)
    yield from format_table("system | cells that differ", lines)
    yield from format_source("./dev prove isolation", "isolation", rows)


def format_sql_published() -> Iterator[str]:
    """Yield the table of the published anomalies that varied SQL was to find."""
    rows = [row for row in read_newest_rows("sql") if row["case"] in SQL_PUBLISHED]
    lines = (
        (f"`{row['case']}`", ", ".join(row["versions"]), "; ".join(f"{kind}: {n} of {row['runs']}" for kind, n in row["shown"].items()))
        for row in rows
    )
    yield from format_table("case | version | runs that showed the anomaly", lines)
    yield from format_source("./dev prove sql", "sql", rows)


def format_sql_controls() -> Iterator[str]:
    """Yield the totals of the controls with varied SQL, and name those without runs."""
    rows = {row["case"]: row for row in read_newest_rows("sql") if row["case"] in SQL_CONTROLS}
    runs, valid, invalid, committed = (add_up(rows.values(), key) for key in ("runs", "valid", "invalid", "committed"))
    missing = [name for name in SQL_CONTROLS if name not in rows]
    yield (
        f"Of {runs} runs, {valid} were VALID, {runs - valid - invalid} UNKNOWN and {invalid} INVALID. "
        f"They committed {committed:,} transactions on {format_names(rows)}."
        + (f" There is no run of {format_names(missing)}." if missing else "")
    )
    yield from format_source("./dev prove sql", "sql", rows.values())


def format_etcd_bugs() -> Iterator[str]:
    """Yield the table of etcd's bugs under crash points."""
    rows = sorted((row for row in read_newest_rows("crash_points") if "found" in row), key=lambda row: row["case"])
    lines = ((f"`{row['case']}`", row["found"], row["valid"], f"{statistics.median(row['command_s']):.0f} s") for row in rows)
    yield from format_table("case | runs that lost writes | VALID runs | median time", lines)
    yield from format_source("./dev prove crash_points", "crash_points", rows)


def format_recording_cost() -> Iterator[str]:
    """Yield the table of the slowdown while calls are recorded."""
    rows = [row for row in read_newest_rows("crash_points") if "slowdown" in row]
    slowdown = {row["case"]: f"{row['slowdown']:.0%}" for row in rows}
    lines = ((system, slowdown[f"learning-{system}"], slowdown[f"slowdown-{system}"]) for system in ("etcd", "postgres"))
    yield from format_table("slowdown of | one client, as in a sweep | twelve clients", lines)
    yield from format_source("./dev prove crash_points", "crash_points", rows)


def format_crash_bugs() -> Iterator[str]:
    """Yield the totals of the sweeps of stores with planted bugs and of correct stores, and name those that failed or lack a row."""
    newest = {row["case"]: row for row in read_newest_rows("crash_bugs")}
    planted, correct = ([newest[name] for name in names if name in newest] for names in (PLANTED, CORRECT))
    missing = [name for name in PLANTED if name not in newest]
    failed = [row["case"] for row in (*planted, *correct) if not row["passed"]]
    yield (
        f"On {len(planted)} stores with a planted bug, {add_up(planted, 'right')} of {add_up(planted, 'runs')} sweeps found the bug. "
        f"The median sweep took {statistics.median(row['median_s'] for row in planted):.0f} s. "
        f"Of {len(CORRECT)} correct stores, {len(correct)} were swept, and {add_up(correct, 'passed')} were VALID."
        + (f" These failed: {format_names(failed)}." if failed else "")
        + (f" The bugs without results are {format_names(missing)}." if missing else "")
    )
    yield from format_source("./dev prove crash_bugs", "crash_bugs", [*planted, *correct])


def format_stacks() -> Iterator[str]:
    """Yield the table of the outages of applications and their databases, each beside its probe's."""
    newest = {row["case"]: row for row in read_newest_rows("stacks")}
    rows = [newest[name] for name in STACK_CASES if "api" in newest.get(name, {})]
    lines, differences = [], []
    for row in rows:
        outages = [row["api"], row["database"]]
        times = [format_range([outage[key]], " s", digits=1) for outage in outages for key in ("down_s", "probe_s")]
        lines.append((f"`{row['case']}`", row["verdict"], *times, format_range([row["lost"]]), format_range([row["doubled"]])))
        differences += [abs(outage["down_s"] - outage["probe_s"]) for outage in outages if outage["down_s"] is not None]
    yield from format_table("case | verdict | api down | probe | database down | probe | lost | doubled", lines)
    yield ""
    yield (
        f"Of {len(STACK_CASES)} cases, {add_up(rows, 'passed')} had the expected verdict, and both outages within a second of the probes'. "
        f"The median difference was {statistics.median(differences):.1f} s, and the largest {max(differences):.1f} s."
    )
    yield from format_source("./dev prove stacks", "stacks", rows)


def format_evidence() -> dict[str, list[str]]:
    """Return the lines of each block in docs/evidence/. The function `format_NAME` generates the block NAME."""
    makers = (
        format_speed, format_workload_speed, format_first_checks, format_shapes, format_oracles, format_mutants, format_runs, format_sweep,
        format_long_runs, format_isolation, format_sql_published, format_sql_controls, format_etcd_bugs, format_recording_cost,
        format_crash_bugs, format_faults, series_pages.format_track, series_pages.format_published, series_pages.format_applications,
        series_pages.format_effects, series_pages.format_scenarios, series_pages.format_programs, series_pages.format_program_findings,
        series_pages.format_searches, series_pages.format_shrunk, series_pages.format_recordings,
        power_pages.format_power_unsafe,
        real_pages.format_real_bugs, real_pages.format_real_findings, real_pages.format_real_controls, real_pages.format_real_hunt,
        power_pages.format_power, power_pages.format_power_misses, power_pages.format_controls, power_pages.format_hunt_untuned,
        reported_page.format_reported, scope_pages.format_recording_scopes, scope_pages.format_accepted,
        scope_pages.format_complete_runs, waits.format_waits, format_stacks, format_public_projects,
        format_assessed_projects, format_assessed_examples,
    )  # fmt: skip
    return {make.__name__.removeprefix("format_"): list(wrap_paragraphs(make())) for make in makers}


def main() -> int:
    """Write all generated blocks."""
    for path, text in fill_blocks({**format_evidence(), "headlines": format_headlines()}).items():
        path.write_text(text)
    write_pages()
    return 0


if __name__ == "__main__":
    sys.exit(main())
