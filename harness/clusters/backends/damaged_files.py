"""Lists the files that a run has damaged. Damage is never undone, so their owner must be told which they are.

The fault backend, the report, `splitbrain fault` and `splitbrain heal` all show this list, which comes from each node's "damaged" entry in
a fault's evidence. File names come from users' systems, so control characters are escaped.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from splitbrain.harness.core.op import Op
from splitbrain.harness.core.util.formatting import escape_line

DAMAGE_REMAINS = "damaged files stay damaged"
MAX_FILES_SHOWN = 12  # files per node in output for people; the evidence has all


def damaged_by(evidence: Any) -> dict[str, list[str]]:
    """Return node -> the files that one fault damaged, as paths on the node."""
    nodes = evidence.get("nodes") if isinstance(evidence, Mapping) else None
    files_by_node = (
        {node: report.get("damaged") for node, report in nodes.items() if isinstance(report, Mapping)} if isinstance(nodes, Mapping) else {}
    )
    return {str(node): [str(name) for name in names] for node, names in files_by_node.items() if isinstance(names, list) and names}


def damaged_in(completions: Iterable[Op | None]) -> dict[str, list[str]]:
    """Return node -> all files that a run damaged, from the completions of its nemesis operations."""
    parts: list[Mapping[str, Sequence[str]]] = []
    for op in completions:
        evidence = op.value.get("evidence") if op is not None and isinstance(op.value, Mapping) else None
        if isinstance(evidence, Mapping):
            parts += [damaged_by(evidence), evidence.get("damaged") or {}]  # the last heal also includes interrupted faults
    return merge_damaged_files(parts)


def merge_damaged_files(parts: Iterable[Mapping[str, Sequence[str]]]) -> dict[str, list[str]]:
    """Merge the files of several faults into node -> sorted names without duplicates."""
    merged: dict[str, set[str]] = {}
    for part in parts:
        for node, names in part.items():
            merged.setdefault(node, set()).update(names)
    return {node: sorted(names) for node, names in sorted(merged.items())}


def format_damaged_files(files: Mapping[str, Sequence[str]], called: Mapping[str, str] | None = None) -> str:
    """Format the files as "n1: /data/a, /data/b; n2: /data/c". `called` maps a node to its container or host name."""
    return "; ".join(f"{(called or {}).get(node, node)}: {format_file_names(names)}" for node, names in files.items())


def format_file_names(names: Sequence[str]) -> str:
    """Format the first few names, and count the rest."""
    listed = ", ".join(escape_file_name(name) for name in names[:MAX_FILES_SHOWN])
    return listed + (f" and {len(names) - MAX_FILES_SHOWN} more" if len(names) > MAX_FILES_SHOWN else "")


def escape_file_name(name: str) -> str:
    """Return the name with control and markup characters escaped."""
    return escape_line(name)
