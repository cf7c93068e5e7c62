"""Summarizes the measurements without tuning, for docs/evidence/power.md and for the terminal."""

from __future__ import annotations

import statistics
from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence

from evidence_blocks import Row, format_names, format_range, format_source, format_table, read_rows
from hunt import UNTUNED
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


def _format_method_conditions(rows: Sequence[Row]) -> Iterator[str]:
    """Yield a paragraph of conditions for each method, since each can be measured on its own."""
    for method in METHODS:
        tries = [row for row in rows if row["method"] == method]
        if tries:
            seeds = len({row["seed"] for row in tries})
            yield from _format_conditions(f"./dev bench power --methods {method} --seeds {seeds} --set-aside", "power", tries)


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


def format_power_unsafe() -> Iterator[str]:
    """Yield the verdicts on systems with unsafe settings."""
    rows = [row for row in _read_current_rows("power") if row["method"] == UNSAFE]
    if not rows:
        yield NO_ROWS
        return
    yield from format_unsafe_table(rows)
    yield from _format_conditions(f"./dev bench power --methods {UNSAFE} --seeds {len({row['seed'] for row in rows})}", "power", rows)


def format_power() -> Iterator[str]:
    """Yield the shares of each method, and the conditions under which it was measured."""
    current = read_current_power_rows()
    if not current:
        yield NO_ROWS
        return
    yield from format_share_table(current)
    by_method = _group_rows(current, lambda row: row["method"])
    totals = (f"`{method}` {format_percentage(by_method[method])}" for method in METHODS if method in by_method)
    yield from ("", f"Over all bugs, the shares are: {', '.join(totals)}.")
    if by_assertion := sum(row.get("by_assertion", False) for row in current):
        yield from ("", f"In {by_assertion} of the `realistic` tries that found their bug, only a server's assertion showed it.")
    yield from _format_method_conditions(current)


def format_power_misses() -> Iterator[str]:
    """Yield the table of the bugs that a default run or a search missed."""
    rows = read_current_power_rows()
    missed = {row["bug"] for row in rows if row["method"] != "periodic" and row["outcome"] != FOUND}
    if missed:
        yield from format_bug_table([row for row in rows if row["bug"] in missed])
        methods = ",".join(method for method in METHODS if any(row["method"] == method for row in rows))
        yield from format_source(f"./dev bench power --methods {methods} --seeds 3 --set-aside", "power", rows)
    else:
        yield "No bug was missed." if rows else NO_ROWS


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
    yield from (*_summarize_controls(rows), *_format_conditions("./dev prove controls", "controls", rows)) if rows else [NO_ROWS]


def read_untuned_rows() -> list[Row]:
    """Return the newest default runs on real systems with known bugs, unless their command has changed since."""
    return [row for row in _read_current_rows("hunt_untuned") if row["line"] == UNTUNED.get(row["published"])]


def format_hunt_untuned() -> Iterator[str]:
    """Yield the verdicts of default runs on PySyncObj and on the versions that have published bugs."""
    rows = read_untuned_rows()
    if not rows:
        yield NO_ROWS
        return
    sentences = [f"Of {len(rows)} runs, {_count(rows, VALID)} were VALID, and so missed the bug."]
    sentences += [f"`{row['published']}`, seed {row['seed']}: {_describe_verdict(row)}." for row in rows if row["outcome"] != VALID]
    if not_run := UNTUNED.keys() - {row["published"] for row in rows}:
        sentences.append(f"There is no run of {format_names(sorted(not_run))}.")
    yield " ".join(sentences)
    yield from _format_conditions("./dev bench hunt --untuned", "hunt_untuned", rows)
