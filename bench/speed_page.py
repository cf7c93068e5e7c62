"""Generates the blocks of the evidence about speed."""

from __future__ import annotations

import statistics
from collections.abc import Iterator
from operator import itemgetter

from evidence_blocks import Row, format_range, format_source, format_table, read_newest_rows
from peers import GROUPS, PEERS
from sizes import SIZES, VERDICTS, WAYS, select_cases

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


def format_speed() -> Iterator[str]:
    """Yield a table of typical histories beside other tools, and count the losses among all histories."""
    newest = {row["case"]: row for row in read_newest_rows("peers")}
    lines = []
    for row in (newest[name] for name in SHOWN_HISTORIES):
        over = "over " if "none" in row["peer_verdict"] else ""
        theirs = f"{PEERS[row['peer']].title}: {over}{row['peer_s']:.2f} s, {row['peer_own_mb']:,} MB"
        lines.append((row["case"], f"{row['s']:.2f} s, {row['own_mb']:,} MB", theirs, f"{over}{row['peer_s'] / row['s']:.1f}"))
    yield from format_table("history | Splitbrain | other tool | speedup", lines)
    names = [row.name for group in ("realistic", "synthetic") for row in GROUPS[group]()]
    compared = [newest[name] for name in names if "peer_verdict" in newest.get(name, {})]
    behind = [row["s"] - row["peer_s"] for row in compared if row["s"] > row["peer_s"]]
    yield ""
    yield (
        f"Of all {len(compared)} comparisons, Splitbrain is slower in {len(behind)}, by at most {max(behind, default=0):.1f} s, and "
        f"needs more memory in {sum(row['own_mb'] > row['peer_own_mb'] for row in compared)}. "
        f"There were {sum(not row['passed'] for row in compared) or 'no'} wrong or differing verdicts."
    )
    yield from format_source("./dev bench peers", "peers", compared)


def format_sizes() -> Iterator[str]:
    """Yield the time and memory of all checkers and formats at each size, and name the misses."""
    rows, lines = read_newest_rows("sizes"), []
    for size in sorted({row["size"] for row in rows}):
        cells = [row for row in rows if row["size"] == size]
        met = [row for row in cells if not row["miss"]]
        medians = (f"{statistics.median(row['s'] for row in met if row['way'] == way):.1f} s" for way in WAYS)
        slowest, largest = (max(met, key=itemgetter(figure)) for figure in ("s", "mb"))
        worst = f"{slowest['s']:.0f} s (`{slowest['history']}`)", f"{largest['mb']:,} MB (`{largest['history']}`)"
        lines.append((f"{size:,}", f"{len(met)} of {len(cells)}", *medians, *worst))
    yield from format_table(
        "operations | within the limits | median of `check` | of the report | of the API | longest | most memory", lines
    )
    first_misses: dict[tuple[str, str], Row] = {}
    for row in sorted(rows, key=itemgetter("size")):
        if row["miss"]:
            first_misses.setdefault((row["history"], row["verdict"]), row)
    if first_misses:
        misses = ((f"`{history}`", verdict, f"{row['size']:,}", row["miss"]) for (history, verdict), row in sorted(first_misses.items()))
        yield from ("", *format_table("miss | history | first at | result", misses))
    histories = {(case.name, verdict) for case in select_cases(()) for verdict in VERDICTS}
    lacking = {size: histories - {(row["history"], row["verdict"]) for row in rows if row["size"] == size} for size in SIZES}
    if gaps := [f"{len(left)} at {size:,} operations" for size, left in lacking.items() if left]:
        yield from ("", f"Of the {len(histories)} histories, these were not measured: {'; '.join(gaps)}.")
    yield from format_source("./dev bench sizes --rotate", "sizes", rows)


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
    measured = [newest[name + suffix] for name in names for suffix in ("", ", invalid")]
    yield from format_source("./dev bench peers workloads", "peers", measured)


def _compare_latency(row: Row, figure: str) -> str:
    """Return a latency without tracing, and the median and the range of what tracing added to it in each round."""
    pairs = zip(row["untraced"], row["traced"], strict=True)
    changes = sorted(100 * (traced[figure] / untraced[figure] - 1) for untraced, traced in pairs)
    usual_ms = statistics.median(run[figure] for run in row["untraced"])
    return f"{usual_ms:.1f} ms, {statistics.median(changes):+.0f} % ({changes[0]:+.0f} to {changes[-1]:+.0f})"


def format_tracing() -> Iterator[str]:
    """Yield each system's latency without tracing, and what tracing adds."""
    rows = read_newest_rows("tracing")
    figures = ("median_ms", "mean_ms", "p99_ms")
    lines = ((f"`{row['case']}`", len(row["traced"]), *(_compare_latency(row, figure) for figure in figures)) for row in rows)
    yield from format_table("system | pairs of runs | median latency | mean | p99", lines)
    yield from format_source("./dev bench tracing", "tracing", rows)


def format_long_runs() -> Iterator[str]:
    """Yield the size, memory and check time of the ten-minute runs."""
    rows = [row for row in read_newest_rows("long_runs") if row["case"].endswith(", 10 minutes")]
    yield (
        f"In {len(rows)} runs of {format_range(row['ops'] for row in rows)} operations, the harness used "
        f"{format_range((mb for row in rows for mb in row['memory_mb']), ' MB')} under load and up to "
        f"{max(row['peak_mb'] for row in rows):,} MB while checking. The verdict took {format_range(row['verdict_s'] for row in rows)} s."
    )
    yield from format_source("./dev bench long_runs", "long_runs", rows)
