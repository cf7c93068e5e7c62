"""Describes the state in which a power loss left a node's files, and names a file system that allows it.

Readers must be able to judge whether a finding can happen on their machines. nemeses/agent/disks/README.md has the sources.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from splitbrain.harness.core.op import Op
from splitbrain.harness.core.util.formatting import escape_line

DEFAULT_FILE_SYSTEM = "ext4 with its default options"
WITHOUT_DATA = "directory operations without their data"
STATE_NAMES = {"torn": "torn write", "reordered": "writes out of order", "metadata": WITHOUT_DATA, "journal": WITHOUT_DATA}
MAX_NAMED_FILES = 3


def describe_state(state: Mapping[str, Any]) -> dict[str, str]:
    """Return the "file_system" that allows the state that the fault agent reported, and a sentence about it ("says")."""
    options = [*(["data=writeback"] if state.get("gaps") else []), *(["noauto_da_alloc"] if state.get("noauto_da_alloc") else [])]
    file_system = f"ext4 mounted with {','.join(options)}" if options else DEFAULT_FILE_SYSTEM
    files = [_describe_file(file) for file in state.get("files", ())[:MAX_NAMED_FILES]]
    if (more := state.get("file_count", 0) - len(files)) > 0:
        files.append(f"and {more} more")
    if state["unsynced"] == "lost":
        what = "unsynced data was lost"
    elif state["unsynced"] == "data":
        what = "data that was overwritten in place survived, and unsynced directory operations and appends did not"
    elif not files:
        what = "directory operations survived, and no data was unsynced"
    else:
        what = f"{STATE_NAMES[state['unsynced']] if state['partial'] else 'directory operations survived'}: {', '.join(files)}"
    return {"file_system": file_system, "says": f"{what}; possible on {file_system}"}


def _describe_file(file: Mapping[str, Any]) -> str:
    where = f" (first loss at offset {file['first_lost']:,})" if file["kept_bytes"] and file["first_lost"] is not None else ""
    return f"{escape_line(file['path'])} kept {file['kept_bytes']:,} of {file['unsynced_bytes']:,} unsynced bytes{where}"


def list_crash_states(completions: Iterable[Op | None]) -> list[dict[str, Any]]:
    """Return {"time_s", "node", "partial", "says"} for each power loss that did more than lose the unsynced data of a default ext4."""
    states = []
    for op in completions:
        evidence = op.value.get("evidence") if op is not None and isinstance(op.value, Mapping) else None
        nodes = evidence.get("nodes") if isinstance(evidence, Mapping) else None
        for node, report in nodes.items() if op is not None and isinstance(nodes, Mapping) else ():
            state = report.get("state") if isinstance(report, Mapping) else None
            if op is not None and isinstance(state, Mapping) and (state.get("unsynced") != "lost" or state.get("noauto_da_alloc")):
                facts = {"partial": bool(state.get("partial")), "says": str(state.get("says"))}
                states.append({"time_s": round(op.time / 1e9, 3), "node": str(node), **facts})
    return states


def format_crash_state(state: Mapping[str, Any]) -> str:
    """Format one entry of `list_crash_states`."""
    return escape_line(f"{state['node']} at {state['time_s']:.1f} s: {state['says']}")


def summarize_crash_states(states: Sequence[Mapping[str, Any]]) -> str:
    """Format the last state in which data was torn, or else the last one, and count the others. Return "" if there are none."""
    partial = [state for state in states if state["partial"]]
    others = f"; report.md has all {len(states)} crash states, {len(partial)} of which split unsynced writes" if len(states) > 1 else ""
    return format_crash_state((partial or states)[-1]) + others if states else ""
