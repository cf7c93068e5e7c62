"""Generates the blocks of the evidence about correctness."""

from __future__ import annotations

import re
import statistics
from collections.abc import Iterator

from evidence_blocks import add_up, format_names, format_source, read_newest_rows, read_rows
from sql import CONTROLS as SQL_CONTROLS
from stacks import CASES as STACK_CASES
from sweep_systems import SYSTEMS
from validation import FIGURES


def format_mutants() -> Iterator[str]:
    """Yield how many of the checkers' mutants the tests killed."""
    names = [path.stem for path in FIGURES.glob("mutate_*.jsonl")]
    scores = {(name, row["part"]): row for name in names for row in read_rows(name) if "mutants" in row}.values()
    yield f"When they were last run, the tests killed {add_up(scores, 'killed'):,} of {add_up(scores, 'mutants'):,} such mutants."
    yield from ("", "Command: `./dev bench mutate_NAME`, for each of [these lists](../../bench/mutants).")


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
    yield from format_source("./dev bench sweep", "sweep", rows)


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
    yield from format_source("./dev bench sql", "sql", rows.values())


def format_stacks() -> Iterator[str]:
    """Yield how far the outages of applications and their databases were from those of the probes."""
    rows = [row for row in read_newest_rows("stacks") if row["case"] in STACK_CASES and "api" in row]
    outages = [row[side] for row in rows for side in ("api", "database")]
    differences = [abs(outage["down_s"] - outage["probe_s"]) for outage in outages if outage["down_s"] is not None]
    missed = STACK_CASES.keys() - {row["case"] for row in rows if row["passed"]}
    yield (
        f"Of {len(STACK_CASES)} cases, {add_up(rows, 'passed')} had the expected verdict, and both outages within a second of the probes'. "
        f"The median difference was {statistics.median(differences):.1f} s, and the largest {max(differences):.1f} s. "
        f"Missed: {format_names(sorted(missed))}."
    )
    yield from format_source("./dev bench stacks", "stacks", rows)


def format_causes() -> Iterator[str]:
    """Yield how often the verdict named the harmful fault."""
    rows = [row for row in read_newest_rows("causes") if row["passed"] and "named" in row]
    first = sum(row["named"][:1] == [row["harmful"]] for row in rows)
    alone = sum(row["named"] == [row["harmful"]] for row in rows)
    yield f"The verdict named the harmful fault first in {first} of {len(rows)} runs, and alone in {alone}."
    yield from format_source("./dev bench causes", "causes", rows)
