"""The base class for claimable values of a single process, which handles their inheritance by children.

A claimable value is one that harnesses change through `claims.py`. Its entry there has the original ("was") and the values that harnesses
have set ("ours").

A child inherits its parent's current values, including a limit or clock that we have set. The child's original is then its parent's
original, and must be restored too, even if no harness ever noticed the child. If the parent has exited, any claimed process with the same
value stands in for it.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from typing import Any

from ..errors import format_error
from ..undo.kinds import GONE_ERRORS, Entry, ValueKind
from .process import Process, identify_process, namespace
from .procfs import all_pids, descendants, read_stat


def process_key(process: Process) -> str:
    """Return the claim key of a process: its pid and start time."""
    return f"{process.pid}:{process.started}"


def process_from_key(claim_key: str) -> Process:
    """Return the process with this claim key. Raise ProcessLookupError if it has exited."""
    pid, started = claim_key.split(":")
    process = Process(int(pid), int(started))
    if identify_process(process.pid) != process:
        raise ProcessLookupError(3, f"process {pid} has exited")
    return process


class ProcessValue(ValueKind):
    """A kind of claimable value that each process has."""

    def original(self, claim_key: str, current: Any, entries: Mapping[str, Entry]) -> Any:
        """Return the parent's original if the process inherited a value that we set, otherwise its current value."""
        source_entry = self._inherited_from(
            process_from_key(claim_key),
            current,
            {entry_name.partition(" ")[2]: entries[entry_name] for entry_name in entries if entry_name.startswith(f"{self.name} ")},
        )
        return current if source_entry is None else source_entry["was"]

    def restore_children(self, ended: Mapping[str, Entry], entries: Mapping[str, Entry]) -> dict[str, str]:
        """Restore unclaimed processes that inherited one of the `ended` values. Return the reasons for failures, by key."""
        reasons = {}
        for process in possible_heirs(ended):
            claim_key = process_key(process)
            if claim_key in ended or f"{self.name} {claim_key}" in entries:
                continue
            try:
                source_entry = self._inherited_from(process, self.read(claim_key), ended)
                if source_entry is not None:
                    self.write(claim_key, source_entry["was"])
            except GONE_ERRORS:
                continue
            except Exception as error:
                reasons[claim_key] = format_error(error)
        return reasons

    def _inherited_from(self, process: Process, current: Any, entry_by_key: Mapping[str, Entry]) -> Entry | None:
        """Return the entry of the claimed process from which this one inherited its value, or None if the value is its own."""
        stat = read_stat(process.pid)
        parent = identify_process(stat.parent) if stat is not None else None
        parent_entry = entry_by_key.get(process_key(parent)) if parent is not None else None
        if parent_entry is not None:
            return parent_entry if self.is_inherited(process, current, parent_entry) else None
        # The parent is not claimed, perhaps because the real one has exited. Try the claimed processes of the same pid
        # namespace, and those that are gone.
        pid_namespace = namespace(process.pid, "pid")
        candidates = (
            entry for claim_key, entry in entry_by_key.items() if namespace(int(claim_key.partition(":")[0]), "pid") in (pid_namespace, "")
        )
        return next((entry for entry in candidates if self.is_inherited(process, current, entry)), None)

    def is_inherited(self, process: Process, current: Any, entry: Entry) -> bool:
        """Return True if the process has a value that we set for the process in `entry`."""
        return current in entry["ours"] and current != entry["was"]

    def describe(self, claim_key: str) -> str:
        """Return the value's name for messages."""
        return f"{self.name} of process {claim_key.partition(':')[0]}"


def possible_heirs(keys: Iterable[str]) -> list[Process]:
    """Return the processes that may have inherited from those with these keys: their descendants, and all others in their containers."""
    pids = [int(claim_key.partition(":")[0]) for claim_key in keys]
    pid_namespaces = {namespace(pid, "pid") for pid in pids} - {"", namespace(os.getpid(), "pid")}
    heir_pids = descendants(pids) | ({pid for pid in all_pids() if namespace(pid, "pid") in pid_namespaces} if pid_namespaces else set())
    return [process for process in map(identify_process, sorted(heir_pids)) if process is not None]
