"""Writes the tables of docs/evidence/benchmarks.md and validation.md from the stored rows, each between its two markers.

`./dev bench page` measures nothing; it uses the newest row of each case. It also updates all other generated tables of the manual.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Iterator
from typing import Any

from fault_table import main as write_fault_table
from headlines import format_headlines
from matrix import write_pages
from peers import GROUPS, PEERS
from prove_isolation import COLUMNS, OTHER_COLUMNS, format_comparison, format_totals
from prove_sql import format_controls, format_published
from series_pages import format_table, write_blocks, write_series
from sweep_systems import SYSTEMS
from validation import FIGURES

CHECKER_VALIDATIONS = {
    "agreement": "pairs of checkers that decide the same question",
    "list_append": "list-append transactions",
    "monitors": "queues, stacks, priority queues and sets with unique values",
    "objects": "other objects: locks, semaphores, counters",
    "purpose": "special-purpose checkers: bank, counter, log, watch",
    "register": "linearizable registers",
    "rw_register": "register transactions",
    "serial": "serializability and snapshot isolation",
    "set_full": "sets",
    "weak_isolation": "read committed, read atomic, causal",
    "weak_registers": "sequential, causal and session guarantees, staleness",
}
# `./dev prove findings` is not listed: its runs are counted in the track record.
RUN_VALIDATIONS = {
    "safe": "`quorum_store` and `order_service` with every pattern on are valid under random faults",
    "random": "random schedules cause no false alarm, leftover fault or hang",
    "crashes": "`quorum_store` survives kills and power failures of all nodes; without `fsync` the loss is detected",
    "etcd": "etcd's stale reads are detected; its linearizable reads are valid under four fault types",
    "busy": "attached runs at a load average above 20: no wrong verdict, crash or leftover",
    "specs": "TLA+ counterexamples occur on real nodes, and the pattern prevents them",
    "urls": "each kind of URL works for an ordinary user, leaves the data as it was, and refuses bad input",
    "first_proof": "`--stop-on-anomaly` stops at a lost element, stale read, duplicate id, second lock holder or cycle",
    "machines": "`track`, `matrix` and `search` lose no run if one of two Dask workers is killed, also with TLS",
    "kill9": "no fault remains if the harness or its agent is killed at any moment",
    "replay": "a replay injects the same faults at the same times",
    "determinism": "the same history gives byte-identical results",
    "garbage": "malformed files get a verdict or a clear error",
    "compose": "a compose project is restored after its faults",
    "overlap": "a compose project is restored after ten minutes of faults by three harnesses, one killed each minute",
    "tutorial": "the tutorial works in a container with only Debian's Python and the wheel",
    "look": "a Redis project is tested without code and restored; it loses writes, except with `-o wait=1`",
    "projects": "an unprepared compose project gets the right verdict from one command, and is restored",
    "long_runs": "after ten minutes at full rate, the verdict takes at most 30 s",
    "by_hand": "`splitbrain fault` has its documented effect, measured independently, and heals it",
    "pages": "`report.html` works in Chromium with 100,000 operations, and never executes recorded data",
    "bare": "the README's first commands work on a bare machine",
}
SPEED_COLUMNS = "history | file | time | CPU | memory | other tool | its time | its CPU | its memory | its verdict | speedup"
RETIRED_CASE = "event loop blocked"  # these cases of `kill9` are covered by tests/nemeses/test_agent.py
BATCH_NUMBERS = re.compile(r"\b(\d+ (random )?histories|seed \d+|histories \d+ to \d+|from \d+( on)?)\b|\b\d{4,}\b")


def read_rows(name: str) -> list[dict[str, Any]]:
    """Return the rows of bench/figures/NAME.jsonl, oldest first, or none if the file does not exist."""
    path = FIGURES / f"{name}.jsonl"
    return [json.loads(line) for line in path.read_text().splitlines()] if path.is_file() else []


def _list_speed_rows(group: str) -> list[dict[str, Any]]:
    newest = {row["case"]: row for row in read_rows("peers")}
    return [newest[row.name] for row in GROUPS[group]() if row.name in newest]


def format_speed(group: str) -> Iterator[str]:
    """Yield a table line with the latest check times of each history of a group."""
    for row in _list_speed_rows(group):
        ours = f"{row['case']} | {row['mb']:.0f} MB | {row['s']:.2f} s | {row['cpu_s']:.2f} s | {row['own_mb']} MB"
        if "peer" not in row:
            yield f"{ours} | | | | | |"
            continue
        # Rows without a verdict were measured by peak resident memory, and are marked.
        memory, verdict = (
            f"{row['peer_own_mb']} MB" if "peer_own_mb" in row else f"{row['peer_mb_peak']} MB\\*",
            row.get("peer_verdict", ""),
        )
        speedup = f"{'over ' if 'none' in verdict else ''}{row['peer_s'] / row['s']:.1f}"
        yield f"{ours} | {PEERS[row['peer']].title} | {row['peer_s']:.2f} s | {row['peer_cpu_s']:.2f} s | {memory} | {verdict} | {speedup}"


def format_workload_speed() -> Iterator[str]:
    """Yield a table line for each workload's valid and invalid run, with the ratio to the row `kv 1000000`."""
    rows = {row["case"]: row for row in [*_list_speed_rows("workloads"), *_list_speed_rows("synthetic")]}
    for name in [name for name in rows if f"{name}, invalid" in rows]:
        runs = rows[name], rows[f"{name}, invalid"]
        cells = (f"{run['s']:.1f} s | {run['s'] / rows['kv 1000000']['s']:.1f} | {run['own_mb']} MB" for run in runs)
        yield f"{name.removeprefix('run of ')} | {runs[0]['mb']:.0f} MB | {' | '.join(cells)}"


def format_first_checks() -> Iterator[str]:
    """Yield a table line with the latest times of the first checks of each history."""
    for row in {row["case"]: row for row in read_rows("first_check")}.values():
        plain, compiling = (f"{row[way]:.2f} s" if row[way] else "slower" for way in ("plain_s", "compile_s"))
        first, *later = row["checks_s"]
        yield f"{row['case']} | {plain} | {compiling} | {first:.2f} s | {row['ratio']:.2f} | {', '.join(f'{s:.1f}' for s in later)} s"


def format_shapes() -> Iterator[str]:
    """Yield a table line with the latest times of each shape of file."""
    for _, row in sorted({row["case"]: row for row in read_rows("shapes")}.items()):
        times = f"{row['plain_s']:.2f} s | {row['s']:.2f} s | {row['clock']}"
        yield f"{row['case']} | {row['mb']} MB | {times} | {row['ratio']:.1f} | {row['per_byte']:.1f}"


def format_checker_validations() -> Iterator[str]:
    """Yield a table line for each checker validation: the number of histories since the last difference, summed over its cases."""
    for name, subject in CHECKER_VALIDATIONS.items():
        cases: dict[str, int] = {}
        for row in read_rows(name):
            case = BATCH_NUMBERS.sub("", row["case"]).strip(" ,:")
            differ = int(row.get("mismatches", row.get("differ", 0)))
            cases[case] = 0 if differ else cases.get(case, 0) + row.get("histories", 0)
        yield f"{subject} | {sum(cases.values()):,} | `./dev prove {name}`"


def format_mutants() -> Iterator[str]:
    """Yield a table line for each list of mutants."""
    for path in sorted(FIGURES.glob("mutate_*.jsonl")):
        newest = {row["part"]: row for row in read_rows(path.stem) if "mutants" in row}.values()
        total, killed = (sum(row[key] for row in newest) for key in ("mutants", "killed"))
        yield f"{path.stem.removeprefix('mutate_').replace('_', '-')} | {total} | {killed} | `./dev bench {path.stem}`"


def format_run_validations() -> Iterator[str]:
    """Yield a table line for each validation that makes whole runs: how many of its cases passed when they last ran."""
    for name, requirement in RUN_VALIDATIONS.items():
        newest = {row["case"]: row["passed"] for row in read_rows(name) if RETIRED_CASE not in row["case"]}
        if newest:
            yield f"{requirement} | {len(newest)} | {sum(newest.values())} | `./dev prove {name}`"


def format_sweep() -> Iterator[str]:
    """Yield a table line for each system of the clean sweep, with the latest figures of its cases."""
    latest = {row["case"]: row for row in read_rows("sweep")}
    for name in SYSTEMS:
        counts = sorted(found[1] for case in latest if (found := re.fullmatch(rf"{name} on (\d+)", case)))
        if cases := [latest[f"{name} on {count}"] for count in counts]:
            versions = sorted({version for row in cases for version in row.get("versions", ())})
            sums = [f"{sum(row.get(figure, 0) for row in cases):,}" for figure in ("runs", "valid", "repeated", "operations")]
            yield " | ".join([name, ", ".join(versions), ", ".join(counts), *sums])
        else:
            yield f"{name} | | not measured | | | |"


def format_long_runs() -> Iterator[str]:
    """Yield a table line for each system's ten-minute run."""
    for row in {row["case"]: row for row in read_rows("long_runs") if row["case"].endswith(", 10 minutes")}.values():
        system, memory = row["case"].partition(",")[0], ", ".join(map(str, row["memory_mb"]))
        yield f"{system}, {row['workload']} | {row['ops']:,} | {memory} MB | {row['peak_mb']:,} MB | {row['verdict_s']:.0f} s"


def main() -> int:
    """Write all tables. One without stored rows stays as it is."""
    sql_rows = {row["case"]: row for row in read_rows("sql")}
    tables = {
        "speed": (SPEED_COLUMNS, format_speed("realistic")),
        "synthetic_speed": (SPEED_COLUMNS, format_speed("synthetic")),
        "workload_speed": ("workload | file | valid | times kv | memory | invalid | times kv | memory", format_workload_speed()),
        "shapes": ("history, shape | uncompressed | plain | this shape | clock | ratio | per byte", format_shapes()),
        "first_check": ("history | plain | compile first | first check | ratio | later checks", format_first_checks()),
        "oracles": ("checker | histories | command", format_checker_validations()),
        "mutants": ("code | mutants | killed | command", format_mutants()),
        "runs": ("requirement | cases | passed | command", format_run_validations()),
        "sweep": ("system | version | nodes | runs | valid | repeated | operations", format_sweep()),
        "isolation": (" | ".join(["system", "level", *COLUMNS, *OTHER_COLUMNS.values()]), format_comparison(read_rows("isolation"))),
        "isolation_totals": ("system | cells compared | differ | time", format_totals(read_rows("isolation"))),
        "sql_published": ("case | published | version here | runs that showed it | transactions", format_published(sql_rows)),
        "sql_controls": ("system | version | nodes | runs | valid | unknown | invalid | transactions", format_controls(sql_rows)),
        "long_runs": ("system, workload | operations | memory after 1, 5, 10 minutes | while checking | verdict after", format_long_runs()),
    }
    write_blocks({name: format_table(columns, rows) for name, (columns, lines) in tables.items() if (rows := [[line] for line in lines])})
    write_blocks({"headlines": format_headlines()})
    write_series()
    write_pages()
    return write_fault_table()


if __name__ == "__main__":
    sys.exit(main())
