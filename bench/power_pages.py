"""Summarizes the measurements without tuning, for docs/evidence/ and for the terminal."""

from __future__ import annotations

import statistics
from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence

from evidence_blocks import Row, format_names, format_range, format_source, format_table, read_rows
from untuned import ERROR, FOUND, OTHER, UNKNOWN, VALID

METHODS = ("default", "realistic", "search", "periodic")
UNSAFE = "unsafe"  # the method whose cases are settings, not seeded bugs
LOSING_SYSTEM = "redis"  # with Sentinel; it is the one control that must be INVALID
MAX_UNDECIDED_SHARE = 0.05
NO_ROWS = "No runs are stored."


def _group_rows(rows: Iterable[Row], key: Callable[[Row], Hashable]) -> dict[Hashable, list[Row]]:
    groups: dict[Hashable, list[Row]] = {}
    for row in rows:
        groups.setdefault(key(row), []).append(row)
    return groups


def _read_current_rows(name: str) -> list[Row]:
    """Return the newest row of each case and seed, whatever its commit."""
    return list({row["case"].rpartition(", at ")[0]: row for row in read_rows(name)}.values())


def read_current_power_rows() -> list[Row]:
    """Return the newest try of each method, seeded bug and seed."""
    return [row for row in _read_current_rows("power") if row["method"] != UNSAFE]


def _count(rows: Iterable[Row], *outcomes: str) -> int:
    return sum(row["outcome"] in outcomes for row in rows)


def format_percentage(rows: Sequence[Row]) -> str:
    """Return the share of the tries that found their bug, rounded down."""
    return f"{100 * _count(rows, FOUND) // len(rows)} %"


def _format_median(rows: Iterable[Row], key: str) -> str:
    """Return the median of a time over the tries that found their bug."""
    times = [row[key] for row in rows if row["outcome"] == FOUND and row[key] is not None]
    return f"{statistics.median(times):.0f} s" if times else "-"


def _format_conditions(command: str, name: str, rows: Sequence[Row]) -> tuple[str, str]:
    """Return the paragraph with the command and the commits of these rows, and with how busy the machine was."""
    gap, source = format_source(command, name, rows)
    jobs, load = format_range(row["jobs"] for row in rows), format_range((row["load"] for row in rows), digits=1)
    return gap, f"{source} The machine ran {jobs} at once, at a load average of {load}."


def _describe_misses(rows: Sequence[Row]) -> str:
    """Return how many tries found their bug, and the outcomes of those that were neither that nor VALID."""
    others = Counter(", ".join(row["broken"]) or row["outcome"] for row in rows if row["outcome"] in (OTHER, UNKNOWN))
    others.update(ERROR for row in rows if row["outcome"] == ERROR)
    found = f"{_count(rows, FOUND)} of {len(rows)}" if rows else "-"
    return "; ".join([found, *(f"{count} {outcome}" for outcome, count in others.items())])


def format_share_table(rows: Sequence[Row]) -> Iterator[str]:
    """Return the table of each method's share and median times, separately for open bugs and those set aside."""
    groups = _group_rows(rows, lambda row: (METHODS.index(row["method"]), row["set_aside"]))
    lines = (
        (
            f"`{METHODS[method]}`",
            f"{len({row['bug'] for row in tries})} {'set aside' if is_set_aside else 'open'}",
            f"{format_percentage(tries)} ({_count(tries, FOUND)} of {len(tries)})",
            _format_median(tries, "first_s"),
            _format_median(tries, "wall_s"),
            _count(tries, OTHER),
            _count(tries, UNKNOWN, ERROR),
        )
        for (method, is_set_aside), tries in sorted(groups.items())
    )
    return format_table("method | bugs | tries that found the bug | first violation | command | otherwise INVALID | undecided", lines)


def format_bug_table(rows: Sequence[Row]) -> Iterator[str]:
    """Return the table of each bug's tries by method."""
    methods = [method for method in METHODS if any(row["method"] == method for row in rows)]
    lines = (
        (
            f"`{bug}`" + (" (set aside)" if is_set_aside else ""),
            *(_describe_misses([row for row in tries if row["method"] == method]) for method in methods),
        )
        for (is_set_aside, bug), tries in sorted(_group_rows(rows, lambda row: (row["set_aside"], row["bug"])).items())
    )
    return format_table(" | ".join(["bug", *(f"`{method}`" for method in methods)]), lines)


def format_unsafe_table(rows: Sequence[Row]) -> Iterator[str]:
    """Return the table of the runs on systems with unsafe settings."""
    lines = (
        (f"`{line}`", _describe_misses(tries), _format_median(tries, "first_s"), _format_median(tries, "wall_s"))
        for line, tries in sorted(_group_rows(rows, lambda row: row["line"]).items())
    )
    return format_table("`splitbrain run` | tries with a safety anomaly | first violation | command", lines)


def format_power() -> Iterator[str]:
    """Yield the shares of each method, and the conditions under which it was measured."""
    current = read_current_power_rows()
    if not current:
        yield NO_ROWS
        return
    yield from format_share_table(current)
    never_found = {row["bug"] for row in current} - {row["bug"] for row in current if row["outcome"] == FOUND}
    yield from ("", f"Bugs that no method found: {format_names(sorted(never_found))}.")
    if by_assertion := sum(row.get("by_assertion", False) for row in current):
        yield f"In {by_assertion} of the `realistic` tries that found their bug, only a server's assertion showed it."
    yield from _format_conditions("./dev bench power --methods METHOD --seeds N --set-aside", "power", current)


def _count_losses(rows: Iterable[Row]) -> int:
    return sum("lost-write" in row.get("broken", ()) for row in rows)


def meets_control_requirements(rows: Sequence[Row]) -> bool:
    """Return whether the correct systems were never INVALID and rarely undecided, and Redis always lost writes."""
    losing = [row for row in rows if row["system"] == LOSING_SYSTEM]
    correct = [row for row in rows if row["system"] != LOSING_SYSTEM]
    is_decisive = _count(correct, UNKNOWN, ERROR) <= MAX_UNDECIDED_SHARE * len(correct)
    return is_decisive and not _count(correct, FOUND, OTHER) and _count_losses(losing) == len(losing)


def format_control_table(rows: Sequence[Row]) -> Iterator[str]:
    """Yield the verdicts on each control, the totals, and each run whose verdict was not the expected one."""
    lines = (
        (
            f"`{system}`" + (", attached" if runs[0]["attached"] else ""),
            _count(runs, VALID),
            _count(runs, FOUND, OTHER),
            _count(runs, UNKNOWN, ERROR),
            format_range((row["load"] for row in runs), digits=1),
        )
        for system, runs in sorted(_group_rows(rows, lambda row: row["system"]).items())
    )
    yield from (*format_table("system | VALID | INVALID | undecided | load average", lines), "")
    yield from _summarize_controls(rows)


def _summarize_controls(rows: Sequence[Row]) -> Iterator[str]:
    losing = [row for row in rows if row["system"] == LOSING_SYSTEM]
    correct = [row for row in rows if row["system"] != LOSING_SYSTEM]
    yield (
        f"Of {len(correct)} runs that should be VALID, {_count(correct, FOUND, OTHER)} ended INVALID and {_count(correct, UNKNOWN, ERROR)} "
        f"undecided. Redis lost writes in {_count_losses(losing)} of {len(losing)} runs."
    )
    unexpected = [row for row in correct if row["outcome"] != VALID] + [row for row in losing if not _count_losses([row])]
    if unexpected:
        runs = ((f"`{row['system']}`, seed {row['seed']}", _describe_verdict(row)) for row in unexpected)
        yield from ("", *format_table("run | unexpected verdict", runs))


def _describe_verdict(row: Row) -> str:
    if row["outcome"] in (FOUND, OTHER):
        return f"INVALID ({format_names(row['broken'])})"
    if row["outcome"] == UNKNOWN:
        return f"UNKNOWN ({format_names(dict.fromkeys(row['codes']))})"
    return "VALID" if row["outcome"] == VALID else f"no verdict (exit code {row['exit']})"


def format_controls() -> Iterator[str]:
    """Yield the verdicts on the systems whose verdict is known."""
    rows = _read_current_rows("controls")
    yield from (*_summarize_controls(rows), *_format_conditions("./dev bench controls", "controls", rows)) if rows else [NO_ROWS]
