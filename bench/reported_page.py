"""Summarizes the stored runs of prove_reported.py for docs/evidence/applications.md."""

from __future__ import annotations

from collections.abc import Iterator

from evidence_blocks import Row, add_up, format_names, format_table, read_judged_rows


def format_reported() -> Iterator[str]:
    """Yield a line for each commit, options and naming. A later run of the same cases replaces an earlier one."""
    groups: dict[tuple[str, str, str], dict[tuple[str, ...], Row]] = {}
    for row in read_judged_rows("reported"):
        groups.setdefault((row["commit"], row["options"], row["naming"]), {})[row["variant"], *row["cases"]] = row
    lines = []
    for (commit, options, naming), newest in groups.items():
        rows = list(newest.values())
        bugs, twins = ([case for row in rows if row["variant"] == variant for case in row["cases"]] for variant in ("bugs", "twins"))
        found = {case for row in rows for case in row["found"]}
        alarms = sum(len(row["false_alarms"]) for row in rows if row["variant"] == "twins")
        missed = [case for case in bugs if case not in found]
        lines.append(
            [
                f"`{commit}` `{options}`" if options else f"`{commit}`",
                naming,
                f"{len(found)} of {len(bugs)}" if bugs else "not run",
                f"{alarms} in {len(twins)} twins" if twins else "not run",
                f"{add_up(rows, 'seconds'):.0f} s",
                format_names(missed) if found or not bugs else "all",
            ]
        )
    yield from format_table("commit | names | bugs found | false alarms | time | missed", lines)
