"""Updates the figures of the pattern matrix in the documentation.

    ./dev bench matrix TARGET [options of `splitbrain matrix`]

It makes the missing runs, copies their figures to bench/figures/matrix-TARGET.jsonl, and writes the table of results in
docs/patterns/index.md, between `<!-- matrix: results -->` and `<!-- end -->`. `./dev bench page` only writes the table.
"""

from __future__ import annotations

import json
import re
import signal
import statistics
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import msgspec
from series_pages import format_table
from validation import FIGURES, TOP, describe_commit

from splitbrain.harness.core.registry import find, list_registered
from splitbrain.harness.experiments.matrix import SIDES, Row, read_matrix_rows
from splitbrain.harness.experiments.matrix_results import Measurement, read_measurements
from splitbrain.harness.experiments.matrix_table import find_unfair_pairs, format_matrix_conditions, select_pattern_results
from splitbrain.harness.experiments.result_rows import read_rows

INDEX = TOP / "docs" / "patterns" / "index.md"
BLOCK = re.compile(r"(<!-- matrix: results -->\n).*?(<!-- end -->)", re.DOTALL)
COLUMNS = "pattern | anomaly without it | closest alternative | p50 ms | p99 ms | ok/s | messages/op | measured at"
OUTDATED_NOTE = (
    "*Outdated* figures were measured with earlier settings of the pattern's runs, so a run today may give others. The totals include them."
)
COSTS = {"p50_ms": ".1f", "p99_ms": ".0f", "ok_per_s": ".0f", "messages_per_op": ".1f"}
OUTCOMES = {
    "off": "the anomaly appeared without the pattern",
    "on": "the verdict with it was valid",
    "near": "the anomaly remained with the closest alternative",
    "broken": "it returned with one line of the pattern broken",
}
PAGES = {  # the patterns whose page has another name; a name without its part after the colon stands for all such patterns
    "compaction that keeps hints": "compaction-that-keeps-tombstones",
    "compare-and-set by consensus": "compare-and-set",
    "durable databases": "durability",
    "lease with a margin": "lease-margin",
    "logical time": "stamps",
    "replicated data types: counter": "replicated-counters",
    "replicated data types: observed-remove set": "observed-remove-sets",
    "session guarantee": "session-guarantees",
    "snapshots of an event log": "snapshots",
    "stamps": "stamps",
    "strict quorums": "sloppy-quorums",
    "version vectors with siblings": "siblings",
}


class StoredFigures(NamedTuple):
    """A target's figures in bench/figures/."""

    rows: list[Row]
    figures: list[Measurement]  # the newest of each variant
    commits: dict[str, str]  # run -> the commit at which it was measured
    outdated: set[str]  # the runs whose variant is defined differently now


def _get_variant(figure: Measurement) -> tuple[str, str, str]:
    return figure.pattern, figure.side, figure.cluster


def read_stored_figures(target: str) -> StoredFigures:
    """Return each variant's figures. One that has changed since it was measured keeps its last figures, which count as outdated."""
    rows = read_matrix_rows(_find_matrix_folder(target))
    path = FIGURES / f"matrix-{target}.jsonl"
    current = read_measurements(path, rows)
    defined = {(row.pattern, side) for row in rows for side in row.sides}
    stored = [figure for figure in read_rows(path, Measurement) if (figure.pattern, figure.side) in defined and figure.valid is not None]
    outdated = _select_outdated(stored, current)
    commits = {line["run"]: line["commit"] for line in map(json.loads, path.read_text().splitlines())} if path.is_file() else {}
    figures = [figure for figure in stored if figure in current or figure in outdated]
    return StoredFigures(rows, figures, commits, {figure.run for figure in outdated})


def _select_outdated(stored: list[Measurement], current: list[Measurement]) -> list[Measurement]:
    """Return the stored figures of the variants that have no current ones. Figures of different definitions are never pooled."""
    measured = set(map(_get_variant, current))
    last_mark = {_get_variant(figure): figure.mark for figure in stored}
    return [figure for figure in stored if _get_variant(figure) not in measured and figure.mark == last_mark[_get_variant(figure)]]


def import_figures(target: str) -> None:
    """Merge the figures in store/ into bench/figures/. New measurements replace earlier ones of their variant, and no others."""
    path = FIGURES / f"matrix-{target}.jsonl"
    rows, stored, commits, _ = read_stored_figures(target)
    current = [*read_measurements(path, rows), *read_measurements(TOP / "store" / path.name, rows)]
    found = {(*_get_variant(figure), figure.seed): figure for figure in [*_select_outdated(stored, current), *current]}
    order = [row.pattern for row in rows]
    now = describe_commit()
    per_commit = Counter(commits.get(figure.run, now) for figure in found.values())
    if len(per_commit) > 1:
        print(
            f"{path.name} has figures of {len(per_commit)} commits: "
            f"{', '.join(f'{times} of {name}' for name, times in per_commit.most_common())}"
        )
    lines = [
        json.dumps({"commit": commits.get(figure.run, now), **msgspec.to_builtins(figure)}, ensure_ascii=False) + "\n"
        for figure in sorted(found.values(), key=lambda figure: order.index(figure.pattern))
    ]
    path.write_text("".join(lines))


def _find_matrix_folder(target: str) -> Path:
    return Path(find("targets", target).matrix)


def _list_matrix_targets() -> list[str]:
    return [name for name in list_registered("targets") if getattr(find("targets", name), "matrix", None)]


def load_matrices() -> dict[str, tuple[list[Row], list[Measurement]]]:
    """Return the rows of each target that has patterns, and those of its stored figures that are not outdated."""
    rows = {name: read_matrix_rows(_find_matrix_folder(name)) for name in _list_matrix_targets()}
    return {name: (mine, read_measurements(FIGURES / f"matrix-{name}.jsonl", mine)) for name, mine in rows.items()}


def format_results() -> Iterator[str]:
    """Yield the lines of the table of all patterns, and then each target's totals."""
    by_target = {target: read_stored_figures(target) for target in _list_matrix_targets()}
    matrices = sorted(by_target.items(), key=lambda item: -len(item[1].rows))
    lines: list[list[str]] = []
    for target, stored in matrices:
        lines.append([f"**`{target}`**", *[""] * COLUMNS.count("|")])
        for row in stored.rows:
            shown = select_pattern_results(row, stored.figures)
            lines.append([*_format_row(row, shown), _format_commits(shown, stored)])
    yield from format_table(COLUMNS, lines)
    if any(stored.outdated for stored in by_target.values()):
        yield from ("", OUTDATED_NOTE)
    groups = [
        (target, stored.rows, cluster, [figure for figure in stored.figures if figure.cluster == cluster])
        for target, stored in matrices
        for cluster in sorted({figure.cluster for figure in stored.figures}, key=lambda name: (name != "local", name))
    ]
    totals = [
        [OUTCOMES[side], *(_format_share([figure for figure in figures if figure.side == side]) for *_, figures in groups)]
        for side in SIDES
    ]
    yield ""
    yield from format_table(" | ".join(["runs in which", *(f"`{target}`, {cluster}" for target, _, cluster, _ in groups)]), totals)
    yield from ("", "The data files have every run, with its faults and the time to the first anomaly:", "")
    for target, rows, _, figures in groups:
        unfair = [f"The faults of {row.pattern} differed between off and on." for row in rows if find_unfair_pairs(row, figures)]
        outdated = sum(figure.run in by_target[target].outdated for figure in figures)
        notes = [f"Outdated: {outdated} of these runs."] if outdated else []
        yield " ".join([f"- [`{target}`](../../bench/figures/matrix-{target}.jsonl):", format_matrix_conditions(figures), *notes, *unfair])


def _format_commits(figures: list[Measurement], stored: StoredFigures) -> str:
    """Return the commits at which these figures were measured, and say if any of them is outdated."""
    commits = ", ".join(f"`{commit}`" for commit in dict.fromkeys(stored.commits[figure.run] for figure in figures))
    return f"{commits} (outdated)" if any(figure.run in stored.outdated for figure in figures) else commits


def _format_row(row: Row, figures: list[Measurement]) -> list[str]:
    """Return the cells of one pattern. A side whose runs did not all end as expected says how many did."""
    page = PAGES.get(row.pattern) or PAGES.get(row.pattern.partition(":")[0]) or row.pattern.replace(" ", "-")
    sides = {side: [figure for figure in figures if figure.side == side] for side in row.sides}
    seen = sorted({name for figure in sides["off"] if figure.promised for name in figure.anomalies if name in row.expect})
    if not seen and row.divergence and any(figure.still_apart for figure in sides["off"]):
        seen = ["divergence"]
    exceptions = [
        f"{side}: as expected in {_format_share(runs)}" if runs else f"{side}: no run yet"
        for side, runs in sides.items()
        if not runs or not all(figure.promised for figure in runs)
    ]
    costs = ["→".join(_format_median(sides[side], name) for side in ("off", "on")) for name in COSTS]
    return [f"[{row.pattern}]({page}.md)", "; ".join([", ".join(seen) or "none", *exceptions]), row.near_is, *costs]


def _format_median(figures: list[Measurement], name: str) -> str:
    return format(statistics.median(getattr(figure, name) or 0.0 for figure in figures), COSTS[name]) if figures else "?"


def _format_share(figures: list[Measurement]) -> str:
    return f"{sum(figure.promised for figure in figures)} of {len(figures)}" if figures else ""


def write_pages() -> None:
    """Regenerate the table of results."""
    text = INDEX.read_text()
    new = BLOCK.sub(lambda match: "\n".join([match[1], *format_results(), "", match[2]]), text)
    if new != text:
        INDEX.write_text(new)
        print(f"{INDEX.relative_to(TOP)}: written")


def main() -> int:
    """Run the matrix if a target is given, import its figures, and write the pages."""
    code = 0
    if len(sys.argv) > 1:
        child = subprocess.Popen([sys.executable, "-P", "-m", "splitbrain", "matrix", *sys.argv[1:]], cwd=TOP)
        signal.signal(signal.SIGINT, signal.SIG_IGN)  # the child also gets the signal; its results so far are still imported
        signal.signal(signal.SIGTERM, lambda *_: child.terminate())
        code = child.wait()
        import_figures(find("targets", sys.argv[1]).name)
    write_pages()
    return code


if __name__ == "__main__":
    sys.exit(main())
